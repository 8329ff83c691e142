package store

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
)

// warmCache reads a flushed key until it is cached.
func warmCache(t *testing.T, s *State, key, want string) {
	t.Helper()
	for range statefile.CacheAfter + 2 {
		got, err := s.Get(key)
		wantValue(t, got, err, want)
	}
	if _, ok := s.current.Load().file.Cache.Load().Get(key); !ok {
		t.Fatalf("%s is not cached", key)
	}
}

func TestReadCache_NeverServesRecordFromOtherVersion(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*testing.T, *State)
		want   string
	}{
		"a put":    {func(t *testing.T, s *State) { putKey(t, s, "k1", "new") }, "new"},
		"a delete": {func(t *testing.T, s *State) { deleteKey(t, s, "k1") }, "-"},
		"a delta": {func(t *testing.T, s *State) {
			ahead := viaFullTransfer(t, s)
			putKey(t, ahead, "k1", "new")
			syncState(t, ahead, s)
		}, "new"},
		"a full copy": {func(t *testing.T, s *State) {
			other := someState(t)
			putKey(t, other, "k1", "new")
			receiveCopy(t, s, writeCopy(t, other))
			if err := s.InstallTransfer(true); err != nil {
				t.Fatal(err)
			}
		}, "new"},
	} {
		t.Run(name, func(t *testing.T) {
			s := someState(t)
			putKey(t, s, "k1", "old")
			mustFlush(t, s)
			warmCache(t, s, "k1", "old")
			before := mustView(t, s)
			defer before.Close()
			check := func() {
				for i := 0; i < 2*statefile.CacheAfter && !t.Failed(); i++ {
					got, err := s.Get("k1")
					wantValue(t, got, err, c.want)
					now := mustView(t, s)
					got, err = now.Get("k1")
					now.Close()
					wantValue(t, got, err, c.want)
					got, err = before.Get("k1")
					wantValue(t, got, err, "old")
				}
			}
			c.change(t, s)
			check()
			mustFlush(t, s)
			check()
		})
	}
}

func TestReadCache_IsBoundedAndReleased(t *testing.T) {
	s := openTestState(t, StateConfig{})
	value := strings.Repeat("v", statefile.CacheLargest-16)
	const keys = statefile.CacheAfter + statefile.CacheBytes/statefile.CacheLargest + 100
	for i := range keys {
		putKey(t, s, fmt.Sprint(i), value)
	}
	mustFlush(t, s)
	for i := range keys {
		got, err := s.Get(fmt.Sprint(i))
		wantValue(t, got, err, value)
	}
	file := s.current.Load().file
	if held := len(file.Cache.Load().Records) * len(value); held > statefile.CacheBytes || held < statefile.CacheBytes/2 {
		t.Errorf("the cache holds %d bytes, with a bound of %d", held, statefile.CacheBytes)
	}
	file.TrimCache()
	warmCache(t, s, "0", value) // the full cache did not have this key
	file.TrimCache()
	if file.Cache.Load() == nil {
		t.Error("a cache in use was dropped")
	}
	file.TrimCache()
	if file.Cache.Load() != nil {
		t.Error("an unused cache was kept")
	}
}

func TestReadCache_HoldsOnlyTheNewestRecordsOfAScan(t *testing.T) {
	s := someState(t)
	putKey(t, s, "scan/a", "old")
	putKey(t, s, "scan/b", "same")
	past := s.Revision()
	putKey(t, s, "scan/a", "new")
	mustFlush(t, s)
	v := mustView(t, s)
	defer v.Close()
	var got string
	note := func(r command.Record) bool { got += " " + string(r.Value); return true }
	for range statefile.CacheAfter {
		got = ""
		if err := errors.Join(v.ScanAt(command.Range{Prefix: "scan/"}, past, note), v.Scan("scan/", "", note)); err != nil || got != " old same new same" {
			t.Fatalf("got%s, %v", got, err)
		}
	}
	rec, _ := s.current.Load().file.Cache.Load().Get("scan/a")
	wantValue(t, rec, nil, "new")
}

func TestReadCache_CopiesBorrowedValues(t *testing.T) {
	s := someState(t)
	putKey(t, s, "lent", "value")
	mustFlush(t, s)
	v := mustView(t, s)
	defer v.Close()
	v.BorrowValues()
	borrowed, err := v.Get("lent")
	wantValue(t, borrowed, err, "value")
	for range statefile.CacheAfter {
		_, _ = v.Get("lent")
	}
	cached, _ := v.file.Cache().Get("lent")
	wantValue(t, cached, nil, "value")
	if &cached.Value[0] == &borrowed.Value[0] {
		t.Error("the cached value refers to the file")
	}
}
