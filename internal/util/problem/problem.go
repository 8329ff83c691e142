// Package problem holds errors for the person at the terminal: what is wrong, and what
// to do about it.
package problem

import (
	"errors"
	"fmt"
	"io/fs"
)

// Problem is such an error.
type Problem struct {
	Cause, Remedy string
	err           error // what it was made from, if anything
}

// Refuse returns a Problem. The remedy is an instruction; format and args are as of
// fmt.Errorf, and say what is wrong.
func Refuse(remedy, format string, args ...any) error {
	err := fmt.Errorf(format, args...)
	return &Problem{Cause: err.Error(), Remedy: remedy, err: errors.Unwrap(err)}
}

// File returns a Problem that says why a file of the user's cannot be used.
func File(path string, err error) error {
	if pe := new(fs.PathError); errors.As(err, &pe) {
		err = pe.Err
	}
	return Refuse("check the path and its permissions", "file %s cannot be used: %w", path, err)
}

// Error gives the cause and the remedy in one line.
func (p *Problem) Error() string { return p.Cause + "; " + p.Remedy }

// Unwrap gives the error that was wrapped with %w.
func (p *Problem) Unwrap() error { return p.err }
