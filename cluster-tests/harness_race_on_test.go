//go:build race

package clustertests

// raceDetector reports whether the tests run with the race detector. If so, the nodes are built
// with it too.
const raceDetector = true
