// Package long sorts tests by their cost: make test runs the quick ones, CI adds most of the long ones, and
// a week of make soak runs all of them.
package long

import (
	"fmt"
	"hash/crc32"
	"os"
	"testing"
)

// Attribute is the key of the test attribute that marks a skip as intended. Its value is the
// command that runs the test. Any skip without it fails CI.
const Attribute = "runs-in"

// Skip skips the test under -short. Use it for a test that takes more than half a second of CPU time, or waits for five.
func Skip(t testing.TB) {
	t.Helper()
	if testing.Short() {
		LeaveTo(t, "make test LONG=1")
	}
}

// LeaveToSoak skips the test in CI. Unlike with SoakOnly, every other command runs it. Use it for a test that takes
// more than about three seconds of CPU time.
func LeaveToSoak(t testing.TB) {
	t.Helper()
	if os.Getenv("HOLDFAST_CI") != "" {
		LeaveTo(t, "make soak")
	}
}

// Soaking reports whether HOLDFAST_SOAK is set, which asks for the cases that are too long for CI.
func Soaking() bool { return os.Getenv("HOLDFAST_SOAK") != "" }

// InPart reports whether the named case of a long matrix belongs to the part that this soak runs. Each case is
// in one of seven parts. Outside the soak, all cases run.
func InPart(name string) bool {
	part := os.Getenv("HOLDFAST_PART")
	return part == "" || part == fmt.Sprint(crc32.ChecksumIEEE([]byte(name))%7)
}

// SoakOnly skips the test unless HOLDFAST_SOAK is set.
func SoakOnly(t testing.TB) {
	t.Helper()
	if !Soaking() {
		LeaveTo(t, "make soak")
	}
}

// LeaveTo skips a test that another command runs.
func LeaveTo(t testing.TB, command string) {
	t.Helper()
	t.Attr(Attribute, command)
	t.Skipf("this test runs in %s", command)
}
