//go:build !linux

package raftlog

import "github.com/hashicorp/raft-wal/types"

// evict does nothing on systems other than Linux.
func evict(types.WritableFile, int64, int64) {}

func syncData(file types.WritableFile) error { return file.Sync() }
