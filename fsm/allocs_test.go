package fsm

import (
	"testing"

	"github.com/holdfast-db/holdfast/internal/testutil/allocs"
)

func TestAllocations(t *testing.T) {
	allocs.Check(t, 300, allocs.Ceilings{
		"BenchmarkApplyBatchOf64Puts": 630,
	})
}
