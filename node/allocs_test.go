package node_test

import (
	"testing"

	"github.com/holdfast-db/holdfast/internal/testutil/allocs"
)

func TestAllocations(t *testing.T) {
	t.Parallel()
	// Use the in-memory log, because with a slow disk more background work is counted for each
	// write. The log store's allocations have their own ceilings in its package.
	allocs.Check(t, 1000, allocs.Ceilings{
		// The single-client ceiling includes 4 allocations for MayWriteLater, and 6 for a flush of
		// the state during the run.
		"BenchmarkPropose/log=memory/clients=1":   70,
		"BenchmarkPropose/log=memory/clients=128": 14,
		"BenchmarkRead/stale":                     1,
		"BenchmarkRead/default":                   18,
		"BenchmarkRead/consistent":                18,
	})
}
