package node_test

import (
	"testing"

	"github.com/holdfast-db/holdfast/internal/allocs"
)

func TestAllocations(t *testing.T) {
	t.Parallel()
	// The log is in memory: beside a slow disk more is done in the background for each
	// write. What the log allocates has ceilings in store.
	allocs.Check(t, 1000, allocs.Ceilings{
		"BenchmarkPropose/log=memory/clients=1": 75, // 4 of them ask Raft who votes: see asyncLog
		"BenchmarkRead/stale":                   1,
		"BenchmarkRead/default":                 5,
		"BenchmarkRead/consistent":              18,
	})
	// How many writes share an entry depends on how fast the log is, and on the
	// scheduler: 12 to 17 were seen.
	allocs.CheckVarying(t, 5000, allocs.Ceilings{"BenchmarkPropose/log=wal/clients=128": 18})
}
