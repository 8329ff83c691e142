package edgedb

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/store/disk"
)

// withDeletedValues fills a replica with the key "kept", and with 24 MB of values that revision 3 deletes.
func withDeletedValues(t *testing.T, r *Replica) {
	values := numbered("old/", 120, strings.Repeat("v", 200<<10))
	must(t, r.Apply(next(r, values...)))
	must(t, r.Apply(next(r, "kept", "v")))
	must(t, r.Apply(deleting(r, values...)))
}

// checkUntilIdle calls Check until that makes no more commits.
func checkUntilIdle(t *testing.T, r *Replica) {
	for range 20 {
		before := r.current.Load().meta.commit
		for range shrinkEvery {
			r.Check()
		}
		if r.current.Load().meta.commit == before {
			return
		}
	}
	t.Fatal("an idle replica keeps writing")
}

func TestCheck_GivesSpaceBackOnceHistoryNoLongerNeedsIt(t *testing.T) {
	r := openHolding(t, t.TempDir(), "")
	withDeletedValues(t, r)
	checkUntilIdle(t, r)
	if rec, err := view(t, r).GetAt("old/00007", 2); err != nil || len(rec.Value) != 200<<10 {
		t.Fatalf("history has a value of %d bytes, %v", len(rec.Value), err)
	}

	generation := r.State().Generation
	must(t, r.Apply(Update{Head: Head{Revision: 9, KVRevision: 9, Oldest: 9, Buried: 3}}))
	checkUntilIdle(t, r)
	if size := disk.Allocated(r.Path()); size > 1<<20 || r.State().Generation != generation {
		t.Errorf("the file has %d bytes, and the generation has gone from %d to %d", size, generation, r.State().Generation)
	}
	must(t, r.Apply(next(r, "new", "v")))
	wantContents(t, open(t, crashed(t, r)), "kept=v new=v")
}

func TestCheck_WritesNothingForALittleObsoleteHistory(t *testing.T) {
	r := openHolding(t, t.TempDir(), "")
	must(t, r.Apply(next(r, numbered("k/", 300, "old")...)))
	must(t, r.Apply(next(r, numbered("k/", 300, "new")...)))
	must(t, r.Apply(Update{Head: Head{Revision: 9, KVRevision: 9, Oldest: 9}}))
	before := r.current.Load().meta.commit
	r.Check()
	if r.current.Load().meta.commit != before {
		t.Error("an idle replica has made a commit")
	}
}
