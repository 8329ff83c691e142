//go:build !linux

package raftlog

import "os"

// dataEnd returns the size of f, or from if that is larger.
func dataEnd(f *os.File, from int64) (int64, error) { return sizeFrom(f, from) }
