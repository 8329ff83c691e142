//go:build !linux

package statefile

import "os"

// pushToDisk writes the dirty pages of f to disk.
func pushToDisk(f *os.File) error { return f.Sync() }
