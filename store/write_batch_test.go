package store

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

// A batch that is larger than the buffer is already in memory, and waiting for its flush would
// stall other writes. Only the next oversized batch waits.
func TestPublish_OversizedBatchBlocksOnlyTheNextOversizedBatch(t *testing.T) {
	s := openTestState(t, StateConfig{BufferBytes: 64 << 10})
	s.flushing.Lock()
	large := func(i int) {
		inOneEntry(t, s, func(b *Batch) {
			for k := range 1000 {
				setKey(t, b, fmt.Sprintf("large/%d/%04d", i, k), "v")
			}
		})
	}
	published := make(chan int, 3)
	go func() {
		large(0)
		published <- 0
		putKey(t, s, "other", "v")
		published <- 1
		large(1)
		published <- 2
	}()
	for want := range 2 {
		select {
		case <-published:
		case <-time.After(10 * time.Second):
			t.Errorf("batch %d waits for the flush", want)
		}
	}
	eventually(t, "the next large batch is visible", func() bool { return s.Stats().Keys == 2001 })
	select {
	case <-published:
		t.Error("nothing holds large batches back")
	case <-time.After(20 * time.Millisecond):
	}
	s.flushing.Unlock()
	<-published
}

func TestDeleteRange_EqualsSingleDeletes(t *testing.T) {
	var heads [2]Head
	for i := range heads {
		s := openTestState(t, StateConfig{})
		inOneEntry(t, s, func(b *Batch) {
			for k := range 3 * deletePage {
				setKey(t, b, fmt.Sprintf("t/%05d", k), "v")
			}
		})
		mustFlush(t, s)
		putKey(t, s, "t/00007", "in memory")
		deleteKey(t, s, "t/00008")
		inOneEntry(t, s, func(b *Batch) {
			if i == 0 {
				if err := b.DeleteRange("t/", "t/00002", "t/02999", nil); err != nil {
					t.Fatal(err)
				}
				return
			}
			for k := 3; k < 2999; k++ {
				b.Delete(fmt.Sprintf("t/%05d", k))
			}
		})
		if got := s.Stats().Keys; got != 3*deletePage-2996 {
			t.Errorf("%d keys are left", got)
		}
		heads[i] = s.Head()
	}
	if heads[0] != heads[1] {
		t.Errorf("at once  %+v\none by one %+v", heads[0], heads[1])
	}
}

func TestScanQueue_FindsTheKeysThatAFullScanFinds(t *testing.T) {
	s, rng := openTestState(t, StateConfig{}), rand.New(rand.NewPCG(seed.Value(), 0))
	list := func(scan func(string, func(string) bool) error, prefix string) (keys []string) {
		if err := scan(prefix, func(key string) bool { keys = append(keys, key); return true }); err != nil {
			t.Fatal(err)
		}
		return keys
	}
	skipped := 0
	change := func(b *Batch) {
		for range 10 {
			prefix := []string{"q/", "r/"}[rng.IntN(20)/19]
			all := list(b.ScanKeys, prefix)
			if b.top.queue == prefix && b.top.drained != "" {
				skipped++
			}
			if queued := list(b.ScanQueue, prefix); !slices.Equal(queued, all) {
				t.Fatalf("the queue has %q, but the keys are %q", queued, all)
			}
			if rng.IntN(5) < 2 && len(all) > 0 {
				b.Delete(all[0])
			} else {
				setKey(t, b, prefix+strconv.Itoa(rng.IntN(200)), "")
			}
		}
	}
	for range 300 {
		switch rng.IntN(10) {
		case 0:
			mustFlush(t, s)
		case 1:
			b := s.Begin()
			change(b)
			b.Discard()
		case 2: // as when a quota rejects a command
			inOneEntry(t, s, func(b *Batch) {
				b.quotas.enforcing = true
				change(b)
				b.top.truncate(b.closed, b.quotas.replaced)
				b.seen, b.meta.Keys, b.meta.DataBytes = lookup{}, b.base.meta.Keys, b.base.meta.DataBytes
			})
		default:
			inOneEntry(t, s, change)
		}
	}
	if skipped == 0 {
		t.Error("no scan has skipped the deleted keys")
	}
}
