package store

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
)

// putExpiringKeys writes every step-th of n keys, in revisions of perRevision keys. Each has its own TTL
// unless ttl is 0. Only the first key of a revision has no record of its deadline.
func putExpiringKeys(t testing.TB, s *State, n, step, perRevision int, ttl time.Duration) {
	inOneEntry(t, s, func(b *Batch) {
		b.UseProtocol(command.ProtocolFleets)
		for i := 0; i < n; i += step {
			key, value := fmt.Sprintf("k/%06d", i), strings.Repeat("v", 256)
			if ttl == 0 {
				setKey(t, b, key, value)
			} else if err := b.SetExpiring(key, []byte(value), 0, ttl+time.Duration(i)*time.Second); err != nil {
				t.Fatal(err)
			}
			if i/step%perRevision == 0 {
				b.Step()
			}
		}
	})
}

func TestScan_ReportsTheSameDeadlinesAsGet(t *testing.T) {
	long.Skip(t)
	const keys = 2000
	s := openTestState(t, StateConfig{})
	check := func(when string) {
		t.Helper()
		v, err := s.view()
		if err != nil {
			t.Fatal(err)
		}
		defer v.Close()
		var want []command.Record
		for i := range keys {
			rec, err := v.Get(fmt.Sprintf("k/%06d", i))
			if err != nil || rec.Expires.IsZero() != (rec.TTL == 0) {
				t.Fatalf("%s: got %+v and error %v", when, rec, err)
			}
			want = append(want, rec)
		}
		v.file.File.Cache.Store(nil)
		for _, cache := range []string{"empty", "filled", "full"} {
			if cache == "full" {
				v.file.Cache().Bytes.Store(2 * statefile.CacheBytes)
			}
			var got []command.Record
			err := v.Scan("k/", "", func(rec command.Record) bool { got = append(got, rec); return true })
			if err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("%s, with the cache %s: the records differ, error %v", when, cache, err)
			}
		}
	}
	for _, w := range []struct {
		step, perRevision int
		ttl               time.Duration
	}{{1, 1, time.Hour}, {1, 10, 2 * time.Hour}, {3, 1, 3 * time.Hour}, {5, 4, 0}, {2, 7, 2 * time.Hour}} {
		putExpiringKeys(t, s, keys, w.step, w.perRevision, w.ttl)
		check(fmt.Sprintf("after %+v", w))
		mustFlush(t, s)
		check(fmt.Sprintf("after the flush of %+v", w))
	}
}

// The keys do not fit into the read cache.
func BenchmarkScan50000(b *testing.B) {
	for _, ttl := range []time.Duration{0, time.Hour} {
		for _, perRevision := range []int{1, 64} {
			b.Run(fmt.Sprintf("ttl=%v/perRevision=%d", ttl, perRevision), func(b *testing.B) {
				s := openTestState(b, StateConfig{})
				putExpiringKeys(b, s, 50_000, 1, perRevision, ttl)
				mustFlush(b, s)
				for b.Loop() {
					v, err := s.view()
					if err != nil {
						b.Fatal(err)
					}
					v.BorrowValues()
					if err := v.Scan("k/", "", func(command.Record) bool { return true }); err != nil {
						b.Fatal(err)
					}
					v.Close()
				}
			})
		}
	}
}
