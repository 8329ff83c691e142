package store

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

// After a change, only the pages on the path to its key are summarized again.
func TestPrefixSummary_StaysCachedAcrossChanges(t *testing.T) {
	s := openTestState(t, StateConfig{})
	inOneEntry(t, s, func(b *Batch) {
		for i := range 20_000 {
			b.Put(command.Record{Key: fmt.Sprintf("app/%05d", i), Value: []byte("v")})
		}
	})
	req := func(wantKeys, wantIndex uint64) {
		t.Helper()
		mustFlush(t, s)
		v := mustView(t, s)
		defer v.Close()
		index, err := v.PrefixRevision("app/")
		if err != nil || index != wantIndex {
			t.Errorf("index %d, %v; want %d", index, err, wantIndex)
		}
		if keys, _, err := v.TreeSize("app/"); err != nil || keys != wantKeys {
			t.Errorf("%d keys, %v; want %d", keys, err, wantKeys)
		}
	}
	req(20_000, 1)
	sums := s.current.Load().file.Sums
	pages := sums.CachedSummaries()
	inOneEntry(t, s, func(b *Batch) { b.Delete("app/01234") })
	mustFlush(t, s)
	if left := sums.CachedSummaries(); pages < 100 || left < pages-10 {
		t.Errorf("of %d pages %d are known after a change", pages, left)
	}
	req(19_999, 2)
}

// A cached summary must be dropped when its page is reused.
func TestPrefixSummary_MatchesScanAfterPageReuse(t *testing.T) {
	s, r := openTestState(t, StateConfig{}), rand.New(rand.NewPCG(seed.Value(), 2))
	for range 60 {
		inOneEntry(t, s, func(b *Batch) {
			for range 1 + r.IntN(400) {
				key := fmt.Sprintf("%d/%04d", r.IntN(10), r.IntN(1000))
				if r.IntN(3) == 0 {
					b.Delete(key)
				} else {
					b.Put(command.Record{Key: key, Value: make([]byte, r.IntN(50))})
				}
			}
		})
		mustFlush(t, s)
		v := mustView(t, s)
		for n := range 10 {
			prefix := fmt.Sprintf("%d/", n)
			keys, bytes, ok := v.sizeUnder(prefix)
			newest, known := v.newestUnder(prefix)
			var wantKeys, wantBytes, wantNewest uint64
			err := v.scan(prefix, "", true, func(key string, l located) (bool, error) {
				wantNewest = max(wantNewest, l.at.Rev)
				if !l.deleted {
					wantKeys++
					wantBytes += uint64(len(key)) + l.valueSize()
				}
				return true, nil
			})
			if err != nil || !ok || !known || keys != wantKeys || bytes != wantBytes || newest != wantNewest {
				t.Fatalf("under %s: %d keys of %d bytes (%v), the newest of %d (%v); want %d, %d, %d, %v",
					prefix, keys, bytes, ok, newest, known, wantKeys, wantBytes, wantNewest, err)
			}
		}
		v.Close()
	}
}

// Changes to members and changes to keys are stored in the same history, and a member's ID may
// equal a key.
func TestLookback_IgnoresMemberWithSameName(t *testing.T) {
	for _, removed := range []bool{false, true} {
		s := openTestState(t, StateConfig{})
		inOneEntry(t, s, func(b *Batch) { b.Put(command.Record{Key: "n1", Value: []byte("old")}) })
		inOneEntry(t, s, func(b *Batch) { b.SetMember(command.Member{ID: "n1", Name: "n1"}) })
		if removed {
			inOneEntry(t, s, func(b *Batch) { b.RemoveMember("n1") })
		}
		at := s.Revision()
		for i := range 40 {
			inOneEntry(t, s, func(b *Batch) { b.Put(command.Record{Key: "n1", Value: []byte(fmt.Sprint(i))}) })
		}
		v := mustView(t, s)
		rec, err := v.GetAt("n1", at)
		wantValue(t, rec, err, "old")
		v.Close()
	}
}

func TestPrefixRevision_IgnoresACompactedDeleteBeforeAndAfterItsFlush(t *testing.T) {
	s := openTestState(t, StateConfig{BufferAge: time.Hour})
	putKey(t, s, "gone/k", "v")
	inOneEntry(t, s, func(b *Batch) { b.Delete("gone/k") })
	putKey(t, s, "other", "v")
	inOneEntry(t, s, func(b *Batch) { b.Compact(b.Revision()) })
	for _, when := range []string{"before", "after"} {
		v := mustView(t, s)
		if got, err := v.PrefixRevision("gone/"); err != nil || got != v.KVRevision() {
			t.Errorf("%s the flush: got %d, %v; want %d", when, got, err, v.KVRevision())
		}
		v.Close()
		mustFlush(t, s)
	}
}
