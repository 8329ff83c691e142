// Package long marks the tests that make test leaves to make test-long.
package long

import "testing"

// Skip skips the test under -short. Use it for a test that takes more than a second of CPU time, or waits for five.
func Skip(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("this test runs in make test-long")
	}
}
