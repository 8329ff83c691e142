package raftlog

import (
	"testing"

	"github.com/holdfast-db/holdfast/internal/testutil/allocs"
)

func TestAllocations(t *testing.T) {
	allocs.Check(t, 100, allocs.Ceilings{
		"BenchmarkAppend/wal/1x256B":     10,
		"BenchmarkAppend/wal/64x256B":    135,
		"BenchmarkAppend/boltdb/1x256B":  95,
		"BenchmarkAppend/boltdb/64x256B": 2200,
	})
}
