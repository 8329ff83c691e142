package store

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
)

// A flush is mostly computation, and can take many seconds on a busy host. It must not look like a
// hanging disk as long as it makes progress.
func TestFlush_ReportsProgressToDiskMonitor(t *testing.T) {
	watched := disk.New(t.TempDir(), hclog.NewNullLogger(), nil)
	watched.Space = func(string) (uint64, error) { return 1 << 40, nil } // little space would shrink transactions
	var most atomic.Int64                                                // the most progress reports within one transaction
	watched.Stepped = func(steps int) { most.Store(max(most.Load(), int64(steps))) }
	s := openTestState(t, StateConfig{Disk: watched})
	inOneEntry(t, s, func(b *Batch) {
		for k := range statefile.FlushChanges - 1 { // fits into one transaction
			setKey(t, b, fmt.Sprintf("k/%04d", k), "v")
		}
	})
	mustFlush(t, s)
	if n := most.Load(); n < 2*statefile.FlushChanges/statefile.FlushStep { // both the history and the keys are written in steps
		t.Errorf("a transaction of %d changes took %d steps", statefile.FlushChanges, n)
	}
}
