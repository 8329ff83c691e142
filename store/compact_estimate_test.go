package store

import (
	"fmt"
	"strings"
	"testing"
)

func TestHistoryStartToFree_GivesUpNoMoreThanItTakes(t *testing.T) {
	s := openTestState(t, StateConfig{})
	const size = 100_000
	for i := range 10 {
		putKey(t, s, fmt.Sprint(i), strings.Repeat("v", size))
	}
	if _, bytes, err := s.HistoryStartToFree(1); bytes != 0 || err != nil {
		t.Fatalf("live values count as %d bytes to free: %v", bytes, err)
	}
	live := s.Revision()
	for i := range 5 {
		deleteKey(t, s, fmt.Sprint(i))
	}
	for _, c := range []struct{ want, deletes uint64 }{{2 * size, 2}, {100 * size, 5}} {
		start, bytes, err := s.HistoryStartToFree(c.want)
		if err != nil || start != live+c.deletes+1 || bytes/size != c.deletes {
			t.Errorf("for %d bytes: revision %d frees %d, want %d deletes after %d: %v", c.want, start, bytes, c.deletes, live, err)
		}
	}
	inOneEntry(t, s, func(b *Batch) { b.Compact(live + 3) })
	compactAll(t, s)
	if _, bytes, err := s.HistoryStartToFree(100 * size); bytes/size != 2 || err != nil {
		t.Errorf("after a compaction %d bytes are left to free: %v", bytes, err)
	}
}

func TestSpaceToDelete_CoversTheGrowthOfTheFile(t *testing.T) {
	s := openTestState(t, StateConfig{})
	inOneEntry(t, s, func(b *Batch) {
		for i := range 30_000 {
			setKey(t, b, fmt.Sprintf("some/prefix/%06d", i), "v")
		}
	})
	mustFlush(t, s)
	before := fileSize(t, s)
	estimate, err := s.SpaceToDelete([]string{"some/"})
	if err != nil {
		t.Fatal(err)
	}
	inOneEntry(t, s, func(b *Batch) {
		if err := b.DeleteRange("some/", "", "", nil); err != nil {
			t.Fatal(err)
		}
	})
	mustFlush(t, s)
	if grown := uint64(fileSize(t, s) - before); estimate < grown || estimate > 2*grown {
		t.Errorf("estimated %d bytes, and the file grew by %d", estimate, grown)
	}
}

// A step copies the pages from which it drops records, and must not use up the remaining space.
func TestCompact_EndsAStepAtItsLimit(t *testing.T) {
	s := openTestState(t, StateConfig{})
	_, release := s.holdCompaction()
	defer release()
	for i := range 20 {
		putKey(t, s, fmt.Sprint(i), strings.Repeat("v", 100_000))
	}
	inOneEntry(t, s, func(b *Batch) {
		for i := range 20 {
			b.Delete(fmt.Sprint(i))
		}
	})
	point := putKey(t, s, "last", "v")
	inOneEntry(t, s, func(b *Batch) { b.Compact(b.Revision()) })
	mustFlush(t, s)
	s.flushing.Lock()
	defer s.flushing.Unlock()
	file := s.current.Load().file
	for records := file.Local().Records; s.Compacting(); records = file.Local().Records {
		if _, err := file.Compact(s.compactTarget(), 250_000); err != nil {
			t.Fatal(err)
		}
		if dropped := records - file.Local().Records; dropped > 2*3 {
			t.Errorf("a step dropped %d records", dropped)
		}
	}
	if records := file.Local().Records; records != 1 {
		t.Errorf("%d records are left at revision %d", records, point)
	}
}
