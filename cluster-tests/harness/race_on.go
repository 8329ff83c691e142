//go:build race

package harness

// RaceDetector reports whether the tests run with the race detector. If so, the nodes are built
// with it too.
const RaceDetector = true
