package edgedb

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

// deleting returns the update that deletes keys in the replica's next revision. The arguments are those of next.
func deleting(r *Replica, keysAndValues ...string) Update {
	u := next(r, keysAndValues...)
	for i := range u.Changes {
		c := &u.Changes[i]
		c.Deleted, c.Record = true, command.Record{Key: c.Record.Key, ModifyRevision: c.At.Revision}
	}
	return u
}

func TestView_AgreesWithAModelOfAnAgedReplica(t *testing.T) {
	random := seed.Rand(t)
	r := openHolding(t, t.TempDir(), "")
	type state struct {
		live    map[string]uint64 // the revision of each key
		changed map[string]uint64 // the same, with deleted keys
	}
	states := []state{{map[string]uint64{}, map[string]uint64{}}}
	randomKey := func() string {
		// The keys under hot/ have histories that span several pages.
		folder := []string{"a/", "a/\x00", "b/", "hot/", "z/"}[random.IntN(5)]
		if folder == "hot/" {
			return fmt.Sprint(folder, random.IntN(3))
		}
		return fmt.Sprint(folder, random.IntN(800))
	}
	for rev := uint64(1); rev <= 120; rev++ {
		now := state{maps.Clone(states[rev-1].live), maps.Clone(states[rev-1].changed)}
		u := Update{Head: headAt(rev)}
		keys := slices.Sorted(maps.Keys(now.live))
		keys = slices.DeleteFunc(keys, func(string) bool { return random.IntN(20) == 0 })
		for range 60 {
			keys = append(keys, randomKey())
		}
		for _, key := range keys {
			if now.changed[key] == rev {
				continue
			}
			c := set(rev, len(u.Changes), key, strings.Repeat("v", random.IntN(300)))
			c.Deleted = now.live[key] > 0
			now.live[key], now.changed[key] = rev, rev
			if c.Deleted {
				delete(now.live, key)
			}
			u.Changes = append(u.Changes, c)
		}
		must(t, r.Apply(u))
		states = append(states, now)

		v := view(t, r)
		for _, at := range []uint64{rev, max(rev-1, 1), 1 + random.Uint64N(rev)} {
			key := randomKey()
			prefix, after := key[:random.IntN(len(key))], []string{"", randomKey()}[random.IntN(2)]
			keys := command.Range{Prefix: prefix, After: after, Before: []string{"", randomKey()}[random.IntN(2)], Reverse: random.IntN(2) == 0}
			want, got := map[string]uint64{}, map[string]uint64{}
			var last uint64
			for key, changed := range states[at].changed {
				if strings.HasPrefix(key, prefix) {
					last = max(last, changed)
				}
				if keys.Contains(key) && states[at].live[key] > 0 {
					want[key] = changed
				}
			}
			var order []string
			must(t, v.ScanKeysAt(keys, at, func(key string, modified uint64) bool {
				got[key], order = modified, append(order, key)
				return true
			}))
			if keys.Reverse {
				slices.Reverse(order)
			}
			if !maps.Equal(got, want) || len(order) != len(want) || !slices.IsSorted(order) {
				t.Fatalf("%+v at revision %d of %d: got %q, want %v", keys, at, rev, order, want)
			}
			if got, err := v.PrefixRevisionAt(prefix, at); err != nil || (last > 0 && got != last) {
				t.Fatalf("%q at revision %d of %d has the revision %d, %v, want %d", prefix, at, rev, got, err, last)
			}
		}
		v.Close()
	}
}

// Every key that a scan passes costs an allocation, so allocations show its work without a clock.
func TestView_ListsLiveKeysWithoutPassingDeletedOnes(t *testing.T) {
	r := openHolding(t, t.TempDir(), "")
	gone := numbered("queue/", 20_000, "v")
	must(t, r.Apply(next(r, gone...)))
	must(t, r.Apply(next(r, "queue/00007x", "a", "queue/15000x", "b")))
	must(t, r.Apply(deleting(r, gone...)))
	v := view(t, r)
	allocations := testing.AllocsPerRun(1, func() {
		v.s.reader.summaries.known = nil
		all, err := list(v)
		must(t, err)
		if rev, err := v.PrefixRevision("queue/"); err != nil || rev != 3 || all != "queue/00007x=a queue/15000x=b" {
			t.Errorf("got %.100q at revision %d, %v", all, rev, err)
		}
	})
	if allocations > 100 {
		t.Errorf("a listing of two keys made %v allocations", allocations)
	}
}

func TestPrefixRevision_IgnoresCompactedDeletes(t *testing.T) {
	r := openHolding(t, t.TempDir(), "")
	gone := slices.Concat(numbered("empty/", 2000, "v"), numbered("kept/", 2000, "v"))
	must(t, r.Apply(next(r, append(slices.Clone(gone), "kept/live", "v")...)))
	must(t, r.Apply(deleting(r, gone...)))
	must(t, r.Apply(next(r, "later/k", "v")))
	must(t, r.Apply(Update{Head: Head{Revision: 9, KVRevision: 8, Oldest: 5, Buried: 2}}))
	for prefix, want := range map[string]uint64{"empty/": 8, "kept/": 2, "later/": 3, "never/": 8} {
		if got, err := view(t, r).PrefixRevision(prefix); err != nil || got != want {
			t.Errorf("%s has the revision %d, %v, want %d", prefix, got, err, want)
		}
	}
}

func TestLocks_FindsAFewAmongManyKeys(t *testing.T) {
	r := openHolding(t, t.TempDir(), "")
	must(t, r.Apply(next(r, numbered("k/", 5000, "v")...)))
	lock := func(session string, keys ...string) {
		for _, key := range keys {
			u := next(r, key, "v")
			u.Changes[0].Record.Session = session
			must(t, r.Apply(u))
		}
	}
	lock("s", "k/00000", "k/02500", "k/03000", "k/04999")
	lock("", "k/03000")
	for _, r := range []*Replica{r, open(t, crashed(t, r))} {
		v, got, visited := view(t, r), "", 0
		must(t, v.Locks("k/", func(key, _ string) bool { got += key + " "; return true }))
		must(t, v.peekRecords("k/", true, func(command.Record) { visited++ }))
		if got != "k/00000 k/02500 k/04999 " || visited > 1000 {
			t.Errorf("found %q after reading %d keys", got, visited)
		}
	}
}
