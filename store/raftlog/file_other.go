//go:build !linux

package raftlog

import (
	"os"

	"github.com/hashicorp/raft-wal/types"
)

// evict does nothing on systems other than Linux.
func evict(types.WritableFile, int64, int64) {}

func syncData(file types.WritableFile) error { return file.Sync() }

// dataEnd returns the size of f or the given offset, whichever is larger.
func dataEnd(f *os.File, from int64) (int64, error) { return sizeFrom(f, from) }
