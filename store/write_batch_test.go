package store

import (
	"fmt"
	"testing"
	"time"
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
