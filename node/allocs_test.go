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
		"BenchmarkPropose/log=memory/clients=1":   70, // 4 are for mayWriteLater; 6 more if the state flushes meanwhile
		"BenchmarkPropose/log=memory/clients=128": 14,
		"BenchmarkRead/stale":                     1,
		"BenchmarkRead/default":                   5,
		"BenchmarkRead/consistent":                18,
	})
}
