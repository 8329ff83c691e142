package store

import (
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/store/disk"
)

// A flush is mostly computation, and can take many seconds on a busy host. It must not look like a
// hanging disk as long as it makes progress.
func TestFlush_ReportsProgressToDiskMonitor(t *testing.T) {
	watched := disk.New(t.TempDir(), hclog.NewNullLogger(), nil)
	s := openTestState(t, StateConfig{Disk: watched})
	stop := make(chan struct{})
	most := make(chan int)
	go func() { // counts the progress reports within one transaction
		steps, best, before := 0, 0, time.Duration(0)
		for {
			select {
			case <-stop:
				most <- best
				return
			default:
			}
			v := watched.Look()
			switch {
			case v.Call == "":
				steps = 0
			case v.Stalled < before || steps == 0: // each report restarts the stall timer
				steps++
			}
			before = v.Stalled
			best = max(best, steps)
		}
	}()
	for range 20 {
		inOneEntry(t, s, func(b *Batch) {
			for k := range flushChanges - 1 { // fits into one transaction
				setKey(t, b, fmt.Sprintf("k/%04d", k), "v")
			}
		})
		mustFlush(t, s)
	}
	close(stop)
	if n := <-most; n < 4 {
		t.Errorf("a transaction of %d changes was seen to take %d steps", flushChanges, n)
	}
}
