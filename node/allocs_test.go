package node_test

import (
	"testing"

	"github.com/holdfast-db/holdfast/internal/testutil/allocs"
)

func TestAllocations(t *testing.T) {
	t.Parallel()
	// The log is in memory: beside a slow disk more is done in the background for each
	// write. What the log allocates has ceilings in store.
	allocs.Check(t, 1000, allocs.Ceilings{
		"BenchmarkPropose/log=memory/clients=1":   70, // 4 ask Raft who votes (see asyncLog); 6 more if the state flushes meanwhile
		"BenchmarkPropose/log=memory/clients=128": 14,
		"BenchmarkRead/stale":                     1,
		"BenchmarkRead/default":                   5,
		"BenchmarkRead/consistent":                18,
	})
}
