// Package nofollow writes files without following a symbolic link in the last element of their path. A data directory
// belongs to the service's user, who could otherwise redirect the writes of a command that runs as root.
package nofollow

import (
	"cmp"
	"errors"
	"os"
	"syscall"
)

// OpenFile is like os.OpenFile, but fails if path is a symbolic link.
func OpenFile(path string, flag int, perm os.FileMode) (*os.File, error) {
	f, err := os.OpenFile(path, flag|syscall.O_NOFOLLOW, perm)
	if errors.Is(err, syscall.ELOOP) {
		return nil, linkError{path}
	}
	return f, err
}

type linkError struct{ path string }

func (e linkError) Error() string {
	return e.path + " is a symbolic link: replace it with the file that it points to, or mount that file there"
}

func (linkError) Unwrap() error { return syscall.ELOOP }

// WriteFile is like os.WriteFile, but fails if path is a symbolic link.
func WriteFile(path string, data []byte, perm os.FileMode) error {
	f, err := OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, perm)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return cmp.Or(err, f.Close())
}
