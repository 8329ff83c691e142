package edgedb

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
)

// The test TestEdgeReplica_ReadsLikeAMember in package store compares all reads of served keys with
// those of a member.

func errorOf[T any](_ T, err error) error { return err }

// prefixReads returns the error of each read of a prefix, and the keys that the reads have yielded.
func prefixReads(v *View, prefix string) (errs []error, keys []string) {
	key := func(key string) bool { keys = append(keys, key); return true }
	record := func(r command.Record) bool { return key(r.Key) }
	change := func(c command.Change) bool { return key(c.Record.Key) }
	name := func(k string, _ uint64) bool { return key(k) }
	_, _, sizeErr := v.TreeSize(prefix)
	errs = []error{
		v.Scan(prefix, "", record), v.ScanKeys(prefix, "", name), v.ScanAt(command.Range{Prefix: prefix}, 1, record), v.ScanKeysAt(command.Range{Prefix: prefix}, 1, name),
		v.ScanChangesAt(prefix, "", 1, change), v.ChangesAfter(prefix, command.EndOf(0), 1, change),
		v.ScanVersions(command.Versions{Revision: 1, Prefix: prefix}, change), v.Locks(prefix, func(k, _ string) bool { return key(k) }),
		sizeErr, errorOf(v.PrefixRevision(prefix)), errorOf(v.PrefixRevisionAt(prefix, 1)),
	}
	return errs, keys
}

// changingSubset returns a replica that serves a/x/ and a/y/, has lost a/old/ and awaits new/.
func changingSubset(t *testing.T) *Replica {
	r := openHolding(t, t.TempDir(), "a/old/", "a/x/", "a/y/")
	u := next(r, "a/old/1", "v", "a/x/1", "v", "a/y/1", "v")
	for i := range u.Changes {
		u.Changes[i].Record.Session = "s"
	}
	u.Catalog = subsetDiff("a/x/", "a/y/", "new/")
	must(t, r.Apply(u))
	return r
}

func wantOutside(t *testing.T, err error, detail string) {
	t.Helper()
	wantError(t, err, command.ErrOutsideSubset)
	if want := detail + "; this edge serves a/x/, a/y/"; !strings.Contains(err.Error(), want) {
		t.Errorf("error %q, want %q", err, want)
	}
}

func TestView_RejectsReadsOutsideTheServedKeys(t *testing.T) {
	r := changingSubset(t)
	for _, partial := range []bool{false, true} {
		v := view(t, r)
		prefixes := map[string]string{"a/old/": "is outside the site's subset", "new/1": "is in the site's subset, but is still being fetched"}
		for key, problem := range prefixes {
			for _, err := range []error{errorOf(v.Get(key)), errorOf(v.GetAt(key, 1)), v.KeyHistory(key, nil)} {
				wantOutside(t, err, fmt.Sprintf("key %q %s", key, problem))
			}
		}
		if partial {
			v.AllowPartial()
		} else {
			prefixes["a/"], prefixes[""] = "reaches beyond the site's subset", "reaches beyond the site's subset"
		}
		for prefix, problem := range prefixes {
			errs, keys := prefixReads(v, prefix)
			for _, err := range errs {
				wantOutside(t, err, fmt.Sprintf("prefix %q %s", prefix, problem))
			}
			if keys != nil {
				t.Errorf("prefix %q has yielded %q", prefix, keys)
			}
		}
		wantError(t, errorOf(v.Get("a/")), command.ErrOutsideSubset)
		wantError(t, errorOf(v.Get("a/x/2")), command.ErrKeyNotFound)
		wantOutside(t, errorOf(v.ChangeAt(command.Position{Revision: 1})), "revision 1.0 is outside the site's subset")
	}
}

func TestView_AllowPartialYieldsOnlyServedKeys(t *testing.T) {
	v := view(t, changingSubset(t))
	v.AllowPartial()
	for _, prefix := range []string{"", "a/"} {
		errs, keys := prefixReads(v, prefix)
		must(t, errors.Join(errs...))
		if size, _, _ := v.TreeSize(prefix); size != 2 || !slices.Equal(keys, slices.Repeat([]string{"a/x/1", "a/y/1"}, 8)) {
			t.Errorf("prefix %q has %d keys, and has yielded %q", prefix, size, keys)
		}
	}
	calls := 0
	must(t, v.ScanKeys("", "", func(string, uint64) bool { calls++; return false }))
	if calls != 1 {
		t.Errorf("a scan that was stopped made %d calls", calls)
	}
	wantContents(t, open(t, t.TempDir()), "")
}

func TestView_ReachSkipsEmptyRevisionsButNotEpochs(t *testing.T) {
	const fork, begins, last = 5_000_000, 1 << 32, 1<<32 + 9_000_000
	r := openHolding(t, t.TempDir(), "")
	must(t, r.Apply(Update{
		Head: headAt(last), Changes: []command.Change{set(1_000_000, 0, "a", "v"), set(begins+1000, 0, "a", "v")},
		Catalog: CatalogDiff{Put: []Entry{jsonEntry(EntryCluster, ClusterInfo{Forks: []epochs.Fork{{Revision: fork, Begins: begins}}})}},
	}))
	v := view(t, r)
	var steps []uint64
	for at := uint64(0); at < last && len(steps) < 10; steps = append(steps, at) {
		at = min(v.Reach(at, 64), last)
	}
	if want := []uint64{1_000_063, fork, begins + 1063, last}; !slices.Equal(steps, want) {
		t.Errorf("steps %d, want %d", steps, want)
	}
	wantError(t, v.Given(fork+1), command.ErrCompacted)
}

func TestView_ReadsTheCatalog(t *testing.T) {
	r := open(t, t.TempDir())
	info := ClusterInfo{Cluster: command.Cluster{ID: "c"}, Members: []command.Member{{ID: "m"}}}
	must(t, r.Apply(Update{Head: Head{Revision: 4, KVRevision: 3, Lineage: command.Lineage{1}}, Catalog: CatalogDiff{Put: []Entry{
		jsonEntry(EntryCluster, info), jsonEntry(EntryOfSession+"s1", command.Session{ID: "s1"}), jsonEntry(EntryOfSession+"s2", command.Session{ID: "s2"}),
		jsonEntry(EntryOfSetting+"a/1", 1), jsonEntry(EntryOfSetting+"a/2", 2), jsonEntry(EntryOfSetting+"b", 3),
	}}}))
	v := view(t, open(t, crashed(t, r)))
	var got []string
	note := func(values ...any) bool { got = append(got, strings.TrimSpace(fmt.Sprintln(values...))); return true }
	members, _ := v.Members()
	note(v.Cluster().ID, members[0].ID, v.Applied())
	must(t, v.Sessions(func(s command.Session) bool { return note(s.ID, s.CreateRevision) }))
	must(t, v.Settings("a/", "", func(s command.Setting) bool { return note(s.Name) }))
	must(t, v.Settings("", "a/2", func(s command.Setting) bool { return note(s.Name) }))
	note(v.Setting("b"))
	note(v.Setting("c"))
	note(v.KVRevisionAt(2))
	note(v.KVRevisionAt(4))
	if want := []string{"c m 4", "s1 1", "s2 1", "a/1", "a/2", "b", "[51] 2 <nil>", "[] 0 <nil>", "2 <nil>", "3 <nil>"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	must(t, errorOf(v.Session("s1")))
	wantError(t, errorOf(v.Session("s3")), command.ErrSessionNotFound)
	wantError(t, errorOf(v.IsEphemeral(command.Record{Session: "s3"})), command.ErrSessionNotFound)
	wantError(t, errorOf(v.LineageAt(3)), command.ErrNotOnEdge)
	if l, err := v.LineageAt(4); err != nil || l != (command.Lineage{1}) {
		t.Errorf("lineage %x: %v", l, err)
	}
}

func TestView_PassesOnAPanicOfTheCaller(t *testing.T) {
	r := changingSubset(t)
	defer func() {
		if got := recover(); got != "abort" || r.Corruptions() != nil {
			t.Errorf("recovered %v, and the damage is %v", got, r.Corruptions())
		}
	}()
	t.Error(view(t, r).Scan("a/x/", "", func(command.Record) bool { panic("abort") }))
}

func TestView_BorrowsOnlyTheValuesOfRecords(t *testing.T) {
	r := openHolding(t, t.TempDir(), "a/")
	must(t, r.Apply(next(r, "a/1", "longer", "a/2", "short")))
	v := view(t, r)
	owned, err := v.Get("a/1")
	must(t, err)
	v.BorrowValues()
	var got []string
	must(t, v.Scan("a/", "", func(r command.Record) bool { got = append(got, r.Key, string(r.Value)); return true }))
	if !slices.Equal(got, []string{"a/1", "longer", "a/2", "short"}) || string(owned.Value) != "longer" {
		t.Errorf("scanned %q, and the earlier value is %q", got, owned.Value)
	}
}
