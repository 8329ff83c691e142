//go:build !linux

package store

import "os"

// pushToDisk writes the dirty pages of f to disk.
func pushToDisk(f *os.File) error { return f.Sync() }
