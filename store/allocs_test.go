package store

import (
	"testing"

	"github.com/holdfast-db/holdfast/internal/testutil/allocs"
)

func TestAllocations(t *testing.T) {
	// Use few operations, so that they finish before a background flush starts.
	allocs.Check(t, 100, allocs.Ceilings{
		"BenchmarkApply64Puts/over_0_keys":    147,
		"BenchmarkPublishBesideWatches/10000": 9,
		"BenchmarkGet/memory":                 0,
		"BenchmarkGet/file":                   2,
		"BenchmarkView":                       1,
		"BenchmarkScan1000/keys_only_false":   32,
		"BenchmarkScan1000/keys_only_true":    1008,
	})
}
