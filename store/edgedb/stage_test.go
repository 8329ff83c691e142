package edgedb

import (
	"os"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// halfStaged returns a replica with the keys a, b and c, and a revision that deletes a, adds d and overwrites c. Its first two changes are staged.
func halfStaged(t *testing.T) (r *Replica, rest Update) {
	r = openHolding(t, t.TempDir(), "")
	must(t, r.Apply(next(r, "a", "1", "b", "1", "c", "1")))
	first := []command.Change{deleted(2, "a"), set(2, 1, "d", "2")}
	must(t, r.Stage(command.Position{}, first))
	return r, Update{Head: headAt(2), Staged: first[1].At, Changes: []command.Change{set(2, 2, "c", "2")}}
}

func formatOf(t *testing.T, r *Replica) (number uint64) {
	must(t, r.current.Load().reader.decodeSingle(tableFormat, func(f *bytesutil.Fields) { number = f.Uvarint() }))
	return number
}

func TestStage_ShowsNothingUntilTheRevisionIsWhole(t *testing.T) {
	r, rest := halfStaged(t)
	changed, stop := r.Watch(command.Target{Kind: command.TargetKey, Key: "a"})
	defer stop()
	must(t, r.Apply(Update{Head: headAt(1), Catalog: CatalogDiff{Put: []Entry{jsonEntry(EntryOfSetting+"limit", 7)}}}))
	s := r.current.Load()
	copied, err := r.rewrite(s.reader.tree, s.meta, s.Catalog)
	must(t, err)
	r.publish(copied)
	wantContents(t, r, "a=1 b=1 c=1")
	v := view(t, r)
	must(t, v.ChangesAfter("", command.EndOf(1), 9, func(c command.Change) bool {
		t.Errorf("the history has %v", c.At)
		return true
	}))
	if rev, _ := v.PrefixRevision("a"); rev != 1 || isClosed(changed) {
		t.Errorf("a has the revision %d, and its watch is woken: %v", rev, isClosed(changed))
	}

	must(t, r.Apply(rest))
	wantContents(t, r, "b=1 c=2 d=2")
	if !isClosed(changed) || r.Stats().Keys != 3 || formatOf(t, r) != expiryFormat {
		t.Errorf("woken: %v, %+v, format %d", isClosed(changed), r.Stats(), formatOf(t, r))
	}
}

func TestStage_IsUndoneUnlessAnUpdateBuildsOnIt(t *testing.T) {
	for name, move := range map[string]func(r *Replica) error{
		"another revision": func(r *Replica) error { return r.Apply(next(r, "b", "1")) },
		"a head alone":     func(r *Replica) error { return r.Apply(Update{Head: headAt(5)}) },
		"an adopted head":  func(r *Replica) error { return r.Adopt(headAt(5), command.Subset{""}) },
	} {
		t.Run(name, func(t *testing.T) {
			before, rest := halfStaged(t)
			r := open(t, crashed(t, before))
			wantContents(t, r, "a=1 b=1 c=1")
			must(t, move(r))
			wantContents(t, r, "a=1 b=1 c=1")
			if r.Stats().Keys != 3 || formatOf(t, r) != expiryFormat {
				t.Errorf("%+v, format %d", r.Stats(), formatOf(t, r))
			}
			wantError(t, r.Apply(Update{Head: headAt(7), Staged: rest.Staged}), ErrNotStaged)
		})
	}
}

func TestApply_SplitsALargeRevisionIntoCommits(t *testing.T) {
	long.Skip(t)
	for name, keys := range map[string][]string{
		"many keys":    numbered("k/", 20_000, "v"),
		"large values": numbered("k/", 60, strings.Repeat("v", 200<<10)),
	} {
		t.Run(name, func(t *testing.T) {
			r := openHolding(t, t.TempDir(), "")
			must(t, r.Apply(next(r, keys...)))
			u := deleting(r, keys...)
			before := r.current.Load().reader.commit.TxID
			must(t, r.Stage(command.Position{}, u.Changes))
			if commits := r.current.Load().reader.commit.TxID - before; commits < 3 {
				t.Errorf("the delete took %d commits", commits)
			}
			r = open(t, crashed(t, r))
			if n, _, err := view(t, r).TreeSize(""); err != nil || int(n) != len(u.Changes) {
				t.Errorf("%d keys are left after a crash, %v", n, err)
			}
			must(t, r.Apply(u))
			wantContents(t, r, "")
			if got := r.Stats(); got.Keys != 0 || int(got.Versions) != 2*len(u.Changes) {
				t.Errorf("%+v", got)
			}
		})
	}
}

func TestOpen_RescuesAFileWithStagedChanges(t *testing.T) {
	before, _ := halfStaged(t)
	dir := crashed(t, before)
	f, err := os.OpenFile(dir+"/"+replicaName, os.O_WRONLY, 0)
	must(t, err)
	defer f.Close()
	must(t, errorOf(f.WriteAt(make([]byte, 2*os.Getpagesize()), 0))) // both meta pages
	r := open(t, dir)
	wantError(t, r.Corruptions(), command.ErrCorrupt)
	wantContents(t, r, "a=1 b=1 c=1")
}

func TestOpen_ReadsFormat4(t *testing.T) {
	const sample = "testdata/format4"
	if *writeSample {
		r, _ := halfStaged(t)
		r.RecordFresh(set(1, 0, "a", "").Wall) // writes the head file
		packSample(t, r, sample)
	}
	r := openSample(t, sample)
	if number := formatOf(t, r); number != stagingFormat {
		t.Fatalf("the sample has format %d", number)
	}
	must(t, r.Apply(next(r, "b", "2")))
	wantContents(t, r, "a=1 b=2 c=1")
}
