package groupcommit

import (
	"testing"

	"github.com/holdfast-db/holdfast/internal/testutil/allocs"
)

func TestAllocations(t *testing.T) {
	allocs.Check(t, 1000, allocs.Ceilings{"BenchmarkLoneWrite": 12})
}
