package edgedb

import (
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// openUnfilled returns a replica at revision 4 that has all history of "old/", and only the newest
// versions of "new/a" and "new/gone".
func openUnfilled(t *testing.T) *Replica {
	r := openHolding(t, t.TempDir(), "old/")
	must(t, r.Apply(Update{Head: headAt(3), Changes: []command.Change{set(1, 0, "old/a", "1")}, Catalog: subsetDiff("old/", "new/")}))
	s, err := r.BeginExtension()
	must(t, err)
	must(t, r.Apply(next(r, "old/a", "2")))
	newest := set(2, 0, "new/a", "2")
	newest.Prev, newest.Record.CreateRevision = command.Position{Revision: 1, K: 1}, 1
	must(t, s.Add([]command.Change{newest, deleted(3, "new/gone"), set(1, 1, "new/a", "unverified"), set(4, 0, "old/a", "ignored")}))
	must(t, s.CommitNewest(r.State().Head, command.Subset{"new/", "old/"}))
	return r
}

var olderVersions = []command.Change{set(1, 1, "new/a", "1"), set(1, 2, "new/gone", "1")}

func wantUnfilled(t *testing.T, r *Replica) {
	t.Helper()
	wantContents(t, r, "new/a=2 old/a=2")
	v, all := view(t, r), func(command.Change) bool { return true }
	wantError(t, errorOf(v.GetAt("new/a", 1)), command.ErrHistoryAway)
	wantError(t, errorOf(v.ChangeAt(command.Position{Revision: 1, K: 1})), command.ErrHistoryAway)
	wantError(t, v.ScanChangesAt("new/", "", 3, all), command.ErrHistoryAway)
	wantError(t, v.ChangesAfter("new/", command.EndOf(3), 4, all), command.ErrHistoryAway)
	wantError(t, v.KeyHistory("new/a", all), command.ErrHistoryAway)
	wantError(t, v.ScanVersions(command.Versions{Prefix: "new/", Revision: 4}, all), command.ErrHistoryAway)
	must(t, v.ScanVersions(command.Versions{Prefix: "new/", Revision: 4, Newest: true}, all))
	must(t, errorOf(v.GetAt("new/a", 4)))
	must(t, errorOf(v.GetAt("old/a", 1)))
	must(t, v.ChangesAfter("old/", command.Position{}, 4, all))
}

func TestBackfill_CompletesTheHistoryOfAddedKeys(t *testing.T) {
	r := open(t, crashed(t, openUnfilled(t)))
	wantUnfilled(t, r)
	must(t, r.Backfill(OlderVersions{Changes: olderVersions, Head: r.State().Head}))
	r = open(t, crashed(t, r))
	if rec, err := view(t, r).GetAt("new/gone", 2); err != nil || string(rec.Value) != "1" || r.HistoryFrom() != 0 || r.Stats().Keys != 2 {
		t.Errorf("record %+v, error %v, history from %d, %+v", rec, err, r.HistoryFrom(), r.Stats())
	}
}

func TestBackfill_DoesNotReviveAKeyWhoseDeleteWasCompacted(t *testing.T) {
	r := openUnfilled(t)
	u := next(r, "old/b", "1")
	u.Head.Oldest = 4
	must(t, r.Apply(u))
	must(t, r.Backfill(OlderVersions{Changes: olderVersions, Head: r.State().Head}))
	wantContents(t, r, "new/a=2 old/a=2 old/b=1")
}

func TestUnfilled_OmitsWithdrawnAndCompactedRanges(t *testing.T) {
	r := openUnfilled(t)
	must(t, r.Adopt(r.State().Head, command.Subset{"new/a", "old/"}))
	if got := r.Unfilled(); len(got) != 1 || got[0].Prefix != "new/a" {
		t.Errorf("after a withdrawal: %+v", got)
	}
	must(t, r.Apply(Update{Head: Head{Revision: 5, Oldest: 5}}))
	if got := r.Unfilled(); len(got) != 0 {
		t.Errorf("after a compaction: %+v", got)
	}
}

func TestOpen_ReadsFormat3(t *testing.T) {
	const sample = "testdata/format3"
	if *writeSample {
		r := openUnfilled(t)
		r.RecordFresh(time.Unix(100, 0))
		packSample(t, r, sample)
	}
	wantUnfilled(t, openSample(t, sample))
}

func TestBackfill_CanBeRepeatedAfterAnInterruption(t *testing.T) {
	r := openUnfilled(t)
	must(t, r.Backfill(OlderVersions{Changes: olderVersions[:1], Remaining: r.Unfilled(), Head: r.State().Head}))
	must(t, r.Backfill(OlderVersions{Changes: olderVersions, Head: r.State().Head}))
	wantContents(t, r, "new/a=2 old/a=2")
}
