//go:build !linux

package boltfile

import "os"

// OpenFile is os.OpenFile for bbolt.Options.
func OpenFile(path string, flag int, mode os.FileMode) (*os.File, error) {
	return os.OpenFile(path, flag, mode)
}
