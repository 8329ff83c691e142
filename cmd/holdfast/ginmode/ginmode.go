// Package ginmode hides GIN_MODE from gin, which panics at the start of the process if it does not know the value. The
// variable belongs to other programs of the user.
//
// Go initializes the packages whose imports are ready in the order of their paths. This one needs only os, so it comes
// before net/http, which gin imports.
package ginmode

import "os"

const name = "GIN_MODE"

var value, wasSet = os.LookupEnv(name)

func init() { _ = os.Unsetenv(name) }

// Restore sets the variable again, for child processes.
func Restore() {
	if wasSet {
		_ = os.Setenv(name, value) // It was valid before.
	}
}
