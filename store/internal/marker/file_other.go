//go:build !linux

package marker

import "os"

const directIO = 0

func syncData(f *os.File) error { return f.Sync() }
