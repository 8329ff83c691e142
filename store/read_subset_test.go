package store

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/keyrecord"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// collected returns the values that scan yields.
func collected[T any](scan func(func(T) bool) error) (all []T, err error) {
	err = scan(func(v T) bool { all = append(all, v); return true })
	return all, err
}

type versionScanner interface {
	ScanVersions(command.Versions, func(command.Change) bool) error
}

// versionsIn scans a selection, and resumes the scan after every page of the given size.
func versionsIn(v versionScanner, sel command.Versions, page int) (all []command.Change, err error) {
	for left := 0; left == 0 && err == nil; {
		if len(all) > 0 {
			sel = sel.After(&all[len(all)-1])
		}
		left = page
		err = v.ScanVersions(sel, func(c command.Change) bool {
			all = append(all, c)
			left--
			return left > 0
		})
	}
	return all, err
}

// selected applies the definition of command.Versions to all changes that were ever made.
func selected(log []command.Change, sel command.Versions) (all []command.Change) {
	for i, c := range log {
		key, rev := c.Record.Key, c.At.Revision
		if !strings.HasPrefix(key, sel.Prefix) || key < sel.From || (sel.To != "" && key >= sel.To) || rev > sel.Revision {
			continue
		}
		replaced := func(l command.Change) bool { return l.Record.Key == key && l.At.Revision <= sel.Oldest }
		if rev >= sel.Oldest || (!c.Deleted && !slices.ContainsFunc(log[i+1:], replaced)) {
			if c.At.K > 0 && rev < sel.Oldest {
				c.Wall = time.Time{}
			}
			all = append(all, c)
		}
	}
	slices.Reverse(all)
	slices.SortStableFunc(all, func(a, b command.Change) int { return cmp.Compare(a.Record.Key, b.Record.Key) })
	return all
}

// edgePair is a member's state and the replica of an edge that follows it.
type edgePair struct {
	t       *testing.T
	rand    *rand.Rand
	member  *State
	dir     string
	replica *edgedb.Replica
	log     []command.Change // all changes of user keys
	logged  uint64           // revision up to which log is complete
}

var edgePrefixes = []string{"", "a", "a/", "a/b/", "a/\x00", "b/", "\xff"}

func newEdgePair(t *testing.T, seed uint64) *edgePair {
	p := &edgePair{t: t, rand: rand.New(rand.NewPCG(seed, 7)), dir: t.TempDir()}
	p.member, _ = promotable(t)
	p.reopen()
	t.Cleanup(func() { _ = p.replica.Close() })
	p.record()
	p.synchronize()
	return p
}

func (p *edgePair) reopen() {
	var err error
	if p.replica != nil {
		noError(p.t, p.replica.Close())
	}
	p.replica, err = edgedb.Open(p.dir, nil)
	noError(p.t, err)
}

func (p *edgePair) prefix() string { return edgePrefixes[p.rand.IntN(len(edgePrefixes))] }

func (p *edgePair) key() string {
	return p.prefix() + []string{"k", "k\x00", "k\x00\x00", "k\x01", "kk", "l"}[p.rand.IntN(6)]
}

// write makes one revision with up to four changes, which may concern one key.
func (p *edgePair) write() {
	inOneEntry(p.t, p.member, func(b *Batch) {
		b.By([]byte("author")[:p.rand.IntN(2)*6])
		key := p.key()
		for range 1 + p.rand.IntN(2)*p.rand.IntN(4) {
			if p.rand.IntN(2) == 0 {
				key = p.key()
			}
			holder, _, _ := b.Holder(key)
			switch n := p.rand.IntN(12); {
			case n < 4:
				b.Delete(SpaceHolds + holder + "/" + key)
				b.Delete(key)
			case n < 5 && holder == "":
				b.Delete(key)
				putSession(b, fmt.Sprint("s", p.rand.IntN(3)), key)
			case n < 6:
				b.SetMember(command.Member{ID: strings.ToValidUTF8(key, "m"), Role: command.RoleLearner})
			default:
				setKey(p.t, b, key, strings.Repeat("v", p.rand.IntN(4)*p.rand.IntN(10)))
			}
		}
	})
	p.record()
}

func (p *edgePair) record() {
	v := mustView(p.t, p.member)
	defer v.Close()
	noError(p.t, v.ChangesAfter("", command.EndOf(p.logged), v.Revision(), func(c command.Change) bool {
		c.Record.Key, c.Record.Value, c.Author = strings.Clone(c.Record.Key), slices.Clone(c.Record.Value), slices.Clone(c.Author)
		p.log = append(p.log, c)
		return true
	}))
	p.logged = v.Revision()
}

func catalogFor(v *View, held command.Subset) edgedb.CatalogDiff {
	members, _ := v.Members()
	return edgedb.CatalogDiff{Put: []edgedb.Entry{
		{Name: edgedb.EntryCluster, Value: bytesutil.MustJSON(edgedb.ClusterInfo{Cluster: v.Cluster(), Members: members, Forks: v.Forks()})},
		{Name: edgedb.EntrySubset, Value: bytesutil.MustJSON(held)},
	}}
}

// follow applies the member's new changes, or synchronizes if they have been compacted.
func (p *edgePair) follow() {
	v, state := mustView(p.t, p.member), p.replica.State()
	defer v.Close()
	changes, err := collected(func(fn func(command.Change) bool) error {
		return v.ChangesAfter("", command.EndOf(state.Head.Revision), v.Revision(), fn)
	})
	if errors.Is(err, command.ErrCompacted) {
		p.synchronize()
		return
	}
	noError(p.t, err)
	u := edgedb.Update{Head: v.Head(), Changes: changes}
	if v.Cluster().Epoch != state.Head.Epoch {
		u.Catalog = catalogFor(v, state.Held)
	}
	noError(p.t, p.replica.Apply(u))
}

// synchronize gives the edge a random subset, and fetches the prefixes that differ.
func (p *edgePair) synchronize() {
	v := mustView(p.t, p.member)
	defer v.Close()
	held := keyrecord.NewSubset(strings.ToValidUTF8(p.prefix(), "b"), strings.ToValidUTF8(p.prefix(), "k")) // the catalog is JSON
	noError(p.t, p.replica.Apply(edgedb.Update{Head: p.replica.State().Head, Catalog: catalogFor(v, held)}))
	s, err := p.replica.BeginSync()
	noError(p.t, err)
	for _, prefix := range held {
		sel := command.Versions{Oldest: v.OldestRevision(), Revision: v.Revision(), Prefix: prefix}
		want, err := versionsIn(v, sel, 1000)
		noError(p.t, err)
		if got, err := versionsIn(s, sel, 3); outcomeOf(got, err) != outcomeOf(want, nil) {
			noError(p.t, s.Clear(prefix, keyrecord.PrefixEnd(prefix), ^uint64(0)))
			noError(p.t, s.Add(want))
		}
	}
	noError(p.t, s.Commit(v.Head(), held))
}

func outcomeOf(result any, err error) string {
	if err != nil {
		return "error: " + err.Error()
	}
	return fmt.Sprintf("%+v", result)
}

// comparedView is the part of the API that members and edges share.
type comparedView interface {
	command.View
	versionScanner
}

// reads returns random reads of the served keys, by name.
func (p *edgePair) reads(m *View, served command.Subset) map[string]func(comparedView) (any, error) {
	r := p.rand
	prefix, key, after := served[r.IntN(len(served))], p.key(), ""
	if narrower := p.prefix(); served.Covers(narrower) {
		prefix = narrower
	}
	if !served.Covers(key) {
		key = prefix + "k"
	}
	if r.IntN(2) == 0 {
		after = p.key()
	}
	revision := func() uint64 { // may be compacted, in the future or between two epochs
		base := []uint64{m.OldestRevision(), m.Revision(), p.log[r.IntN(len(p.log))].At.Revision}[r.IntN(3)] + r.Uint64N(8)
		return base - min(base, 4)
	}
	rev, to := revision(), revision()
	from := command.EndOf(rev)
	c := p.log[len(p.log)-1-r.IntN(min(len(p.log), 30))]
	if r.IntN(2) == 0 {
		from = c.At
	}
	sel, page := command.Versions{Oldest: revision(), Revision: to, Prefix: prefix, From: after, To: []string{"", p.key()}[r.IntN(2)]}, 1+r.IntN(5)
	keys := command.Range{Prefix: prefix, After: after, Before: sel.To, Reverse: r.IntN(2) == 0}
	pairs := func(all *[]string) func(string, uint64) bool {
		return func(key string, rev uint64) bool { *all = append(*all, fmt.Sprint(key, " ", rev)); return true }
	}
	named := fmt.Sprintf(" with prefix %q, key %q, after %q, revision %d, from %v, to %d, %+v, %+v", prefix, key, after, rev, from, to, sel, keys)
	return map[string]func(comparedView) (any, error){
		"Get" + named:   func(v comparedView) (any, error) { return v.Get(key) },
		"GetAt" + named: func(v comparedView) (any, error) { return v.GetAt(key, rev) },
		"Scan" + named: func(v comparedView) (any, error) {
			return collected(func(fn func(command.Record) bool) error { return v.Scan(prefix, after, fn) })
		},
		"ScanAt" + named: func(v comparedView) (any, error) {
			return collected(func(fn func(command.Record) bool) error { return v.ScanAt(keys, rev, fn) })
		},
		"ScanChangesAt" + named: func(v comparedView) (any, error) {
			all, err := collected(func(fn func(command.Change) bool) error { return v.ScanChangesAt(prefix, after, rev, fn) })
			for i, c := range all {
				if c.At.K > 0 && c.At.Revision < m.OldestRevision() {
					all[i].Wall = time.Time{} // a member knows it only if the previous key has the same revision
				}
			}
			return all, err
		},
		"ScanKeys and ScanKeysAt" + named: func(v comparedView) (any, error) {
			var all []string
			err := cmp.Or(v.ScanKeys(prefix, after, pairs(&all)), v.ScanKeysAt(keys, rev, pairs(&all)))
			return all, err
		},
		"TreeSize" + named: func(v comparedView) (any, error) {
			keys, bytes, err := v.TreeSize(prefix)
			return [2]uint64{keys, bytes}, err
		},
		"PrefixRevision" + named: func(v comparedView) (any, error) {
			got, err := v.PrefixRevision(prefix)
			if all, _ := versionsIn(m, command.Versions{Revision: m.Revision(), Prefix: prefix}, 1000); v == m && len(all) == 0 && got == m.Head().Buried {
				got = m.KVRevision() // a member's result once it has flushed the prefix's compacted deletes
			}
			return got, err
		},
		"PrefixRevisionAt" + named: func(v comparedView) (any, error) {
			// Without a retained change under the prefix, an edge knows only an upper bound.
			if all, _ := versionsIn(m, command.Versions{Revision: rev, Prefix: prefix}, 1000); prefix == "" || len(all) == 0 {
				least, _ := m.PrefixRevisionAt(prefix, rev)
				got, err := v.PrefixRevisionAt(prefix, rev)
				return least <= got && got <= max(rev, least), err
			}
			return v.PrefixRevisionAt(prefix, rev)
		},
		"ChangesAfter" + named: func(v comparedView) (any, error) {
			return collected(func(fn func(command.Change) bool) error { return v.ChangesAfter(prefix, from, to, fn) })
		},
		"Reach" + named: func(v comparedView) (any, error) { return changesInSteps(v, prefix, from) },
		"KeyHistory" + named: func(v comparedView) (any, error) {
			return collected(func(fn func(command.Change) bool) error { return v.KeyHistory(key, fn) })
		},
		"ChangeAt" + named: func(v comparedView) (any, error) {
			all, err := versionsIn(m, command.Versions{Revision: m.Revision(), Prefix: prefix}, 1000)
			for i := 0; i < len(all) && err == nil; i++ {
				all[i], err = v.ChangeAt(all[i].At)
			}
			return all, err
		},
		"Locks" + named: func(v comparedView) (any, error) {
			var all []string
			err := v.Locks(prefix, func(key, session string) bool { all = append(all, key, session); return true })
			return all, err
		},
		"ScanVersions" + named: func(v comparedView) (any, error) { return versionsIn(v, sel, page) },
		"position" + named: func(v comparedView) (any, error) {
			return []any{v.Revision(), v.Lineage(), v.KVRevision(), v.OldestRevision(), v.Restored(), v.Cluster(), v.MembersRevision(), v.SessionsRevision()}, v.Given(rev)
		},
	}
}

// changesInSteps reads the changes after a position in the steps that Reach suggests.
func changesInSteps(v command.View, prefix string, from command.Position) (all []command.Change, err error) {
	for from.Before(command.EndOf(v.Revision())) && err == nil {
		last := min(v.Reach(from.Revision, 3), v.Revision())
		err = v.ChangesAfter(prefix, from, last, func(c command.Change) bool { all = append(all, c); return true })
		from = command.EndOf(last)
	}
	return all, err
}

func (p *edgePair) compare() {
	member := mustView(p.t, p.member)
	defer member.Close()
	edge, err := p.replica.View()
	noError(p.t, err)
	defer edge.Close()
	for range 3 {
		for name, read := range p.reads(member, edge.State().Served()) {
			if got, want := outcomeOf(read(edge)), outcomeOf(read(member)); got != want {
				p.t.Fatalf("%s at %+v:\n  edge: %s\nmember: %s", name, member.Head(), got, want)
			}
		}
	}
	edge.AllowPartial()
	if keys, _, err := edge.TreeSize(""); err != nil || keys != p.replica.Stats().Keys {
		p.t.Fatalf("%d keys with error %v, but %+v", keys, err, p.replica.Stats())
	}
	sel := command.Versions{Oldest: member.OldestRevision(), Revision: member.Revision(), Prefix: p.prefix(), From: []string{"", p.key()}[p.rand.IntN(2)]}
	if at := p.log[len(p.log)-1-p.rand.IntN(min(len(p.log), 20))].At.Revision; at > sel.Oldest && p.rand.IntN(2) == 0 {
		sel.Revision = at
		sel.Oldest = max(sel.Oldest, at-min(at, p.rand.Uint64N(20)))
	}
	if got, want := outcomeOf(versionsIn(member, sel, 2)), outcomeOf(selected(p.log, sel), nil); got != want {
		p.t.Fatalf("ScanVersions(%+v):\n got: %s\nwant: %s", sel, got, want)
	}
}

func TestEdgeReplica_ReadsLikeAMember(t *testing.T) {
	long.Skip(t)
	for seed := range seed.Series(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			p := newEdgePair(t, seed)
			for step := range 150 {
				for range p.rand.IntN(5) {
					p.write()
				}
				switch n := p.rand.IntN(30); {
				case step == 100:
					beginEpoch(t, p.member)
				case n < 4:
					inOneEntry(t, p.member, func(b *Batch) {
						if rev := b.Revision() - min(b.Revision(), p.rand.Uint64N(30)); b.meta.CheckRevision(rev) == nil {
							b.Compact(rev)
						}
					})
				case n < 7:
					mustFlush(t, p.member)
					compactAll(t, p.member)
				case n < 8:
					p.synchronize()
				case n < 9:
					p.reopen()
				}
				p.follow()
				p.compare()
			}
			wantNoCorruption(t, p.member)
			noError(t, p.replica.Corruptions())
		})
	}
}

func TestEdgeReplica_ReadsLikeAMemberAfterARestore(t *testing.T) {
	s, snapshot := clusterWithSnapshot(t)
	before := s.Revision()
	restoreInto(t, s, snapshot)
	p := &edgePair{t: t, rand: rand.New(rand.NewPCG(seed.Value(), 1)), dir: t.TempDir(), member: s, logged: s.Revision()}
	p.reopen()
	defer p.replica.Close()
	p.synchronize()
	edge, err := p.replica.View()
	noError(t, err)
	defer edge.Close()
	edge.AllowPartial()
	member := mustView(t, s)
	for _, after := range []uint64{before, s.Revision() - 1} {
		want := member.ChangesAfter("", command.EndOf(after), s.Revision(), nil)
		if !errors.Is(want, command.ErrCompacted) {
			t.Fatalf("changes after %d: %v", after, want)
		}
		for _, got := range []error{member.ScanTouched(after, nil), edge.ChangesAfter("", command.EndOf(after), s.Revision(), nil)} {
			if outcomeOf(nil, got) != outcomeOf(nil, want) {
				t.Errorf("changes after %d: error %v, want %v", after, got, want)
			}
		}
	}
	all, err := versionsIn(member, command.Versions{Revision: s.Revision()}, 2)
	if keys, _, _ := member.TreeSize(""); err != nil || keys == 0 || len(all) != int(keys) {
		t.Errorf("%d versions of %d restored keys: %v", len(all), keys, err)
	}
}

func TestScanVersions_FinishesAKeyWhoseVersionWasCompacted(t *testing.T) {
	s := openTestState(t, StateConfig{})
	for _, key := range []string{"a", "a", "a", "b"} {
		putKey(t, s, key, "v")
	}
	inOneEntry(t, s, func(b *Batch) { b.Compact(4) })
	mustFlush(t, s)
	compactAll(t, s)
	all, err := versionsIn(mustView(t, s), command.Versions{Revision: 4, From: "a", Below: command.Position{Revision: 2}}, 10)
	if err != nil || len(all) != 1 || all[0].Record.Key != "b" {
		t.Errorf("versions %+v, error %v", all, err)
	}
}

func TestScanVersions_YieldsNothingOutsideTheSelection(t *testing.T) {
	s := openTestState(t, StateConfig{})
	for range 2 {
		inOneEntry(t, s, func(b *Batch) {
			setKey(t, b, "a", "v")
			setKey(t, b, "other", "v")
			setKey(t, b, SpaceSettings+"secret", "v")
		})
	}
	mustFlush(t, s)
	for _, c := range []struct {
		sel  command.Versions
		want error
	}{
		{command.Versions{Revision: 2, Prefix: SpaceSettings}, nil},
		{command.Versions{Revision: 2, From: SpaceSettings + "secret", To: "a", Below: command.Position{Revision: 2, K: 2}}, nil},
		{command.Versions{Revision: 2, Prefix: "a", From: "other", Below: command.Position{Revision: 2, K: 1}}, nil},
		{command.Versions{Revision: 2, From: "a", Below: command.Position{Revision: 2, K: 1}}, command.ErrInvalidCommand},
		{command.Versions{Revision: 2, From: "a", Below: command.Position{Revision: 1, K: 9}}, command.ErrInvalidCommand},
		{command.Versions{Revision: 1, From: "a", Below: command.Position{Revision: 2}}, command.ErrInvalidCommand},
		{command.Versions{Revision: 3}, command.ErrRevisionNotReached},
	} {
		if all, err := versionsIn(mustView(t, s), c.sel, 10); len(all) > 0 || !errors.Is(err, c.want) {
			t.Errorf("%+v: %d versions and error %v, want %v", c.sel, len(all), err, c.want)
		}
	}
	wantNoCorruption(t, s)
}

func TestScanVersions_NeedsBackfilledHistory(t *testing.T) {
	from := stateWithHistory(t, StateConfig{})
	to := newLearner(t, from, StateConfig{})
	rev := from.Revision()
	v := mustView(t, to)
	for _, err := range []error{v.ScanVersions(command.Versions{Revision: rev}, nil), v.ScanTouched(1, nil)} {
		if !errors.Is(err, command.ErrHistoryAway) {
			t.Errorf("error %v before the backfill", err)
		}
	}
	current := command.Versions{Oldest: rev, Revision: rev}
	if got, want := outcomeOf(versionsIn(v, current, 7)), outcomeOf(versionsIn(mustView(t, from), current, 7)); got != want {
		t.Errorf("the current versions are %.300s, want %.300s", got, want)
	}
}

func TestScanTouched_NamesWhatEdgesNeed(t *testing.T) {
	s := openTestState(t, StateConfig{})
	putKey(t, s, "before", "v")
	inOneEntry(t, s, func(b *Batch) {
		b.By([]byte("author"))
		b.SetSession(&command.Session{ID: "s1"})
		setKey(t, b, SpaceHolds+"s1/a", "")
		setKey(t, b, "a", "one")
	})
	mustFlush(t, s)
	inOneEntry(t, s, func(b *Batch) {
		setKey(t, b, SpaceSettings+"limit", "2")
		b.Delete("a")
		b.SetMember(command.Member{ID: "m"})
		b.SetCluster(command.Cluster{ID: "c"})
	})
	var got []string
	noError(t, mustView(t, s).ScanTouched(1, func(c edgedb.Touched) bool {
		got = append(got, fmt.Sprintf("%d %d %s %.3s %t", c.Revision, c.Kind, c.Name, c.Value, c.Deleted))
		return true
	}))
	want := []string{`2 1 s1 {"i false`, "2 0 a one false", "3 2 limit 2 false", "3 0 a  true", `3 3 m {"i false`, `3 3  {"i false`}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	noError(t, mustView(t, s).ScanTouched(3, nil))
}

func TestScanTouched_DoesNotAllocateForEachChange(t *testing.T) {
	s := openTestState(t, StateConfig{})
	for i := range 1000 {
		putKey(t, s, fmt.Sprint("key/", i), "value")
		if i == 500 {
			mustFlush(t, s)
		}
	}
	v, seen := mustView(t, s), 0
	allocs := testing.AllocsPerRun(1, func() {
		seen = 0
		noError(t, v.ScanTouched(0, func(edgedb.Touched) bool { seen++; return true }))
	})
	if seen != 1000 || allocs > 20 {
		t.Errorf("%v allocations for %d changes", allocs, seen)
	}
}
