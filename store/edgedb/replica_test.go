package edgedb

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/keyrecord"
	"github.com/holdfast-db/holdfast/internal/testutil/allocs"
	"github.com/holdfast-db/holdfast/store/internal/storetest"
)

func TestReplica_KeepsItsStateAcrossACrash(t *testing.T) {
	r := openHolding(t, t.TempDir(), "a/")
	must(t, r.Apply(next(r, "a/1", "one", "a/2", "two")))
	s, err := r.BeginSync()
	must(t, err)
	must(t, s.Add([]command.Change{set(2, 0, "a/3", "three")}))
	must(t, s.Commit(headAt(2), command.Subset{"a/"}))
	must(t, r.Apply(Update{Head: headAt(3), Changes: []command.Change{deleted(3, "a/1")}}))
	must(t, r.Apply(Update{Head: headAt(9)}))
	r.RecordFresh(time.Unix(500, 0)) // by a clock that was ahead
	r.RecordFresh(time.Unix(100, 0))

	again := open(t, crashed(t, r))
	wantContents(t, again, "a/2=two a/3=three")
	was, is := r.State(), again.State()
	if is.Head != headAt(9) || is.Generation != 2 || is.Catalog.Digest() != was.Catalog.Digest() || again.Stats() != r.Stats() {
		t.Errorf("state %+v with %+v, want %+v with %+v", is, again.Stats(), was, r.Stats())
	}
	if got := again.LastFresh(); !got.Equal(time.Unix(100, 0)) {
		t.Errorf("last certified at %v", got)
	}
}

func TestReplica_IgnoresTheHeadFileOfAnotherCommit(t *testing.T) {
	r := openHolding(t, t.TempDir(), "")
	must(t, r.Apply(Update{Head: headAt(5)}))
	r.RecordFresh(time.Unix(100, 0))
	older := crashed(t, r)
	must(t, r.Apply(next(r, "a", "v")))
	if again := open(t, crashed(t, r)); again.State().Head != headAt(6) || again.LastFresh().Unix() != 100 {
		t.Errorf("head %+v, certified at %v", again.State().Head, again.LastFresh())
	}

	r.RecordFresh(time.Unix(200, 0))
	newer, err := os.ReadFile(r.path(headName))
	must(t, err)
	storetest.Write(t, older+"/"+headName, newer)
	must(t, os.Remove(older+"/"+spareName))
	if again := open(t, older); again.State().Head != (Head{}) || !again.LastFresh().IsZero() {
		t.Errorf("an older file has head %+v, certified at %v", again.State().Head, again.LastFresh())
	}
}

func TestApply_RejectsInvalidUpdates(t *testing.T) {
	r := openHolding(t, t.TempDir(), "")
	must(t, r.Apply(Update{Head: headAt(5)}))
	before := r.State()
	for _, u := range []Update{
		{Head: headAt(4)},
		{Head: headAt(6), Changes: []command.Change{set(5, 1, "a", "")}},
		{Head: headAt(6), Changes: []command.Change{set(7, 0, "a", "")}},
		{Head: headAt(6), Changes: []command.Change{set(6, 0, "a", ""), set(6, 0, "b", "")}},
		{Head: headAt(6), Changes: []command.Change{set(6, 0, "", "")}},
	} {
		wantError(t, r.Apply(u), command.ErrInvalidCommand)
	}
	if err := r.Apply(next(r, "a", "v", strings.Repeat("k", 1<<16), "v")); err == nil || r.State() != before {
		t.Fatalf("error %v and state %+v after a key that is too long", err, r.State())
	}
	must(t, r.Apply(next(r, "b", "v")))
	wantContents(t, open(t, crashed(t, r)), "b=v")
}

func TestApply_KeepsTheHigherCompactionPoint(t *testing.T) {
	r := openHolding(t, t.TempDir(), "")
	must(t, r.Apply(Update{Head: Head{Revision: 9, Oldest: 7, Buried: 6}}))
	must(t, r.Apply(Update{Head: Head{Revision: 10, Oldest: 3, Buried: 2}}))
	if h := r.State().Head; h != (Head{Revision: 10, Oldest: 7, Buried: 6}) {
		t.Errorf("head %+v", h)
	}
}

func TestApply_DropsObsoleteVersionsInBoundedSteps(t *testing.T) {
	const keys = 4 * compactStep
	r := openHolding(t, t.TempDir(), "")
	must(t, r.Apply(next(r, numbered("k", keys, "old")...)))
	must(t, r.Apply(next(r, numbered("k", keys, "new")...)))
	must(t, r.Apply(Update{Head: headAt(3), Changes: []command.Change{deleted(3, "k00000")}}))
	old := view(t, r)
	must(t, r.Apply(Update{Head: Head{Revision: 4, Oldest: 4}}))
	const steps = 10
	for range steps {
		before := r.Stats().Versions
		must(t, r.Apply(next(r, "other", "v")))
		if after := r.Stats().Versions; after+compactStep+2 < before {
			t.Fatalf("one step went from %d to %d versions", before, after)
		}
	}
	if got := r.Stats(); got.Keys != keys || got.Versions != keys-1+steps {
		t.Errorf("%+v", got)
	}
	if rec, err := old.GetAt("k00000", 1); err != nil || string(rec.Value) != "old" {
		t.Errorf("an older view reads %q: %v", rec.Value, err)
	}
	wantContents(t, open(t, crashed(t, r)), contents(t, r))
}

func TestApply_ReusesTheSpaceOfObsoleteVersions(t *testing.T) {
	r := openHolding(t, t.TempDir(), "")
	for range 1000 {
		u := next(r, numbered("k", 5, strings.Repeat("v", 1000))...)
		u.Head.Oldest = u.Head.Revision - 1
		must(t, r.Apply(u))
	}
	if got := r.Stats(); got.FileBytes > 256<<10 {
		t.Errorf("%+v", got)
	}
}

func TestApply_OutgrowsTheMappingWhileAViewIsOpen(t *testing.T) {
	defer func(was int64) { minMapping = was }(minMapping)
	minMapping = 2 << 20
	r := openHolding(t, t.TempDir(), "")
	must(t, r.Apply(next(r, "first", "v")))
	old := view(t, r)
	for i := range 60 {
		must(t, r.Apply(next(r, fmt.Sprint("k", i), strings.Repeat("v", 50<<10))))
	}
	if got, err := list(old); got != "first=v" || r.Stats().Keys != 61 || r.State().Generation != 1 {
		t.Errorf("the old view has %.50q with error %v, and the replica %+v", got, err, r.Stats())
	}
	wantContents(t, open(t, crashed(t, r)), contents(t, r))
}

func TestReplica_ViewsSeeOneUpdate(t *testing.T) {
	const last = 300
	r := openHolding(t, t.TempDir(), "")
	var readers sync.WaitGroup
	for range 3 {
		readers.Go(func() {
			for rev := uint64(0); rev < last && !t.Failed(); runtime.Gosched() {
				v, err := r.View()
				if err != nil {
					t.Error(err)
					return
				}
				got, err := list(v)
				setting, _, _ := v.Setting("n")
				if n := strconv.FormatUint(v.Revision(), 10); v.Revision() < rev || (n != "0" && (got != "a="+n+" b="+n || string(setting) != n)) {
					t.Errorf("revision %s after %d has %q and setting %q: %v", n, rev, got, setting, err)
				}
				rev = v.Revision()
				v.Close()
				r.RecordFresh(time.Now())
			}
		})
	}
	for rev := 1; rev <= last; rev++ {
		u := next(r, "a", strconv.Itoa(rev), "b", strconv.Itoa(rev))
		u.Head.Oldest, u.Catalog.Put = u.Head.Revision, []Entry{jsonEntry(EntryOfSetting+"n", rev)}
		must(t, r.Apply(u))
		if rev%50 == 0 {
			must(t, beginSync(t, r).Commit(u.Head, keyrecord.AllKeys()))
		}
	}
	readers.Wait()
}

func TestWatch_WakesOnlyTheChangedTargets(t *testing.T) {
	targets := map[string]command.Target{
		"key": {Kind: command.TargetKey, Key: "a/1"}, "prefix": {Kind: command.TargetPrefix, Key: "a/"}, "all": {Kind: command.TargetPrefix},
		"sessions": {Kind: command.TargetSessions}, "members": {Kind: command.TargetMembers}, "settings": {Kind: command.TargetSettings},
	}
	everything := strings.Join(slices.Sorted(maps.Keys(targets)), " ")
	r := openHolding(t, t.TempDir(), "a/", "b/")
	catalog := func(d CatalogDiff) func() error {
		return func() error { return r.Apply(Update{Head: r.State().Head, Catalog: d}) }
	}
	for _, c := range []struct {
		do   func() error
		want string
	}{
		{func() error { return r.Apply(next(r)) }, ""},
		{func() error { return r.Apply(next(r, "not held", "v")) }, ""},
		{func() error { return r.Apply(next(r, "b/1", "v")) }, "all"},
		{func() error { return r.Apply(next(r, "a/1", "v")) }, "all key prefix"},
		{catalog(CatalogDiff{Put: []Entry{jsonEntry(EntryOfSetting+"x", 1)}}), "settings"},
		{catalog(CatalogDiff{Put: []Entry{jsonEntry(EntryOfSetting+command.SettingsOfSecrets+"x", 1)}}), ""},
		{catalog(CatalogDiff{Put: []Entry{jsonEntry(EntryOfSetting+command.SettingsOfSecrets+"x", 2)}}), "settings"},
		{catalog(CatalogDiff{Delete: []string{EntryOfSetting + command.SettingsOfSecrets + "x"}}), "settings"},
		{catalog(CatalogDiff{Delete: []string{EntryOfSession + "x"}}), "sessions"},
		{catalog(CatalogDiff{Put: []Entry{jsonEntry(EntryCluster, ClusterInfo{})}}), "members"},
		{catalog(subsetDiff("b/")), everything},
		{func() error { return r.Adopt(r.State().Head, command.Subset{"b/"}) }, everything},
		{r.Close, everything},
	} {
		channels, changed, settings := map[string]<-chan struct{}{}, r.Changed(), r.SettingsChanged()
		for name, target := range targets {
			ch, stop := r.Watch(target)
			defer stop()
			channels[name] = ch
		}
		must(t, c.do())
		maps.DeleteFunc(channels, func(_ string, ch <-chan struct{}) bool { return !isClosed(ch) })
		if got := strings.Join(slices.Sorted(maps.Keys(channels)), " "); got != c.want || !isClosed(changed) {
			t.Errorf("woke %q, want %q; Changed was closed: %t", got, c.want, isClosed(changed))
		}
		if (c.want == "settings" && r.SettingsChanged() == settings) || ((c.want == "all" || c.want == "") && r.SettingsChanged() != settings) {
			t.Errorf("SettingsChanged went from %d to %d when %q woke", settings, r.SettingsChanged(), c.want)
		}
	}
}

func TestReplica_IdlesInVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := openHolding(t, t.TempDir(), "")
		var reached, stopped error
		go func() { reached = r.WaitRevision(t.Context(), 1) }()
		go func() { stopped = r.WaitRevision(t.Context(), 2) }()
		held, files, changed := view(t, r), storetest.Tree(t, r.dir), r.Changed()
		ctx, cancel := context.WithTimeout(t.Context(), 24*time.Hour)
		defer cancel()
		wantError(t, r.WaitRevision(ctx, 1), context.DeadlineExceeded)
		must(t, r.Apply(Update{Head: r.State().Head}))
		if storetest.Tree(t, r.dir) != files || isClosed(changed) {
			t.Error("an idle replica has written or woken")
		}
		must(t, r.Apply(next(r, "a", "v")))
		must(t, r.Close())
		synctest.Wait()
		must(t, reached)
		wantError(t, stopped, command.ErrStopping)
		time.AfterFunc(time.Second, held.Close)
		wantContents(t, open(t, r.dir), "a=v") // waits for the view
	})
}

func TestClose_EndsEverythingButOpenViews(t *testing.T) {
	r := openHolding(t, t.TempDir(), "")
	must(t, r.Apply(next(r, "a", "v")))
	v, s := view(t, r), beginSync(t, r)
	if r.Erase() == nil {
		t.Error("an open replica was erased")
	}
	must(t, errors.Join(r.Close(), r.Close(), r.Erase()))
	_, viewErr := r.View()
	_, syncErr := r.BeginSync()
	for _, err := range []error{viewErr, syncErr, r.Apply(next(r)), r.Adopt(Head{}, nil), s.Clear("", "", newest.Revision), s.Commit(Head{}, nil)} {
		wantError(t, err, command.ErrStopping)
	}
	r.RecordFresh(time.Now())
	if got, err := list(v); got != "a=v" {
		t.Errorf("the open view has %q: %v", got, err)
	}
	v.Close()
	_, err := v.Get("a")
	wantError(t, err, command.ErrStopping)
	if left, err := os.ReadDir(r.dir); err != nil || len(left) > 0 {
		t.Errorf("files %v remain: %v", left, err)
	}
}

func TestReplica_KeepsNoKeysInMemory(t *testing.T) {
	before := allocs.HeapBytes()
	r := openHolding(t, t.TempDir(), "")
	s := beginSync(t, r)
	must(t, s.Add(next(r, numbered("config/service/", 10_000, strings.Repeat("v", 100))...).Changes))
	must(t, s.Commit(headAt(1), keyrecord.AllKeys()))
	_ = contents(t, r)
	runtime.GC() // empties bbolt's pool of pages
	if grown := allocs.HeapBytes() - before; grown > 256<<10 || r.Stats().FileBytes > 4<<20 {
		t.Errorf("the heap grew by %d bytes for %+v", grown, r.Stats())
	}
}

func BenchmarkReplica(b *testing.B) {
	r := openHolding(b, b.TempDir(), "")
	must(b, r.Apply(next(r, numbered("config/service/", 10_000, strings.Repeat("v", 100))...)))
	for _, c := range []struct {
		name string
		do   func() error
	}{
		{"Get", func() error {
			v, _ := r.View()
			defer v.Close()
			_, err := v.Get("config/service/05000")
			return err
		}},
		{"Scan1000", func() error {
			v, _ := r.View()
			defer v.Close()
			return v.Scan("config/service/05", "", func(command.Record) bool { return true })
		}},
		{"Sync", func() error {
			s, _ := r.BeginSync()
			return s.Commit(r.State().Head, r.State().Held)
		}},
		{"ApplyHead", func() error { return r.Apply(next(r)) }},
		{"ApplyChange", func() error { return r.Apply(next(r, "config/service/05000", "v")) }},
	} {
		b.Run(c.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				must(b, c.do())
			}
		})
	}
}
