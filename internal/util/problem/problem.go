// Package problem provides errors for command-line users that state both the cause and the remedy.
package problem

import (
	"errors"
	"fmt"
	"io/fs"
)

// Problem is an error that says what is wrong (Cause) and how to fix it (Remedy).
type Problem struct {
	Cause, Remedy string
	err           error // the wrapped error, if any
}

// New returns a *Problem. remedy is an instruction to the user. format and args describe the
// cause, as in fmt.Errorf.
func New(remedy, format string, args ...any) error {
	err := fmt.Errorf(format, args...)
	return &Problem{Cause: err.Error(), Remedy: remedy, err: errors.Unwrap(err)}
}

// File returns a *Problem that explains why a file that the user named cannot be used.
func File(path string, err error) error {
	if pe, ok := errors.AsType[*fs.PathError](err); ok {
		err = pe.Err
	}
	return New("check the path and its permissions", "cannot use file %s: %w", path, err)
}

// Error returns the cause and the remedy on one line.
func (p *Problem) Error() string { return p.Cause + "; " + p.Remedy }

// Unwrap returns the error that was wrapped with %w, if any.
func (p *Problem) Unwrap() error { return p.err }
