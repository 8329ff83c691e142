package edgedb

import (
	"slices"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

// openDeferred returns a replica at revision 5 that lacks the changes of "k/a" at revisions 2 and 4.
func openDeferred(t *testing.T) (_ *Replica, last command.Change) {
	r := openHolding(t, t.TempDir(), "k/")
	last = set(5, 0, "k/a", "5")
	last.Prev = command.Position{Revision: 4}
	must(t, r.Apply(Update{
		Head: headAt(5), Changes: []command.Change{set(1, 0, "k/a", "1"), set(3, 0, "k/b", "3"), last},
		Deferred: Deferred{After: command.EndOf(1), Until: 5, Keys: []KeySpan{{"k/a", "k/a"}}},
	}))
	return open(t, crashed(t, r)), last
}

func TestReplay_RevealsHistoryInOrder(t *testing.T) {
	r, last := openDeferred(t)
	var seen []uint64
	note := func(c command.Change) bool { seen = append(seen, c.At.Revision); return true }
	expect := func(err error, replaying bool, want ...uint64) {
		t.Helper()
		if command.IsReplaying(err) != replaying || (err != nil && !replaying) || !slices.Equal(seen, want) {
			t.Errorf("got the revisions %v and %v, want %v", seen, err, want)
		}
		seen = nil
	}
	v := view(t, r)
	expect(v.ChangesAfter("k/", command.Position{}, 5, note), true, 1)
	expect(v.ChangesAfter("k/b", command.Position{}, 5, note), false, 3)
	expect(v.KeyHistory("k/a", note), true, 5)
	expect(v.ScanChangesAt("k/", "", 1, note), false, 1)
	expect(v.ScanChangesAt("k/", "", 4, note), true)
	expect(v.ScanChangesAt("k/", "", 5, note), false, 5, 3)
	expect(v.ScanVersions(command.Versions{Prefix: "k/", Revision: 5}, note), true)
	expect(errorOf(v.GetAt("k/a", 2)), true)
	expect(errorOf(v.ChangeAt(last.Prev)), true)

	must(t, r.Replay(command.EndOf(1), command.EndOf(3), []command.Change{set(2, 0, "k/a", "2")}))
	expect(view(t, r).ChangesAfter("k/", command.EndOf(1), 5, note), true, 2, 3)
	must(t, r.Replay(command.EndOf(3), command.EndOf(5), []command.Change{deleted(4, "k/a"), last}))
	expect(view(t, open(t, crashed(t, r))).ChangesAfter("k/", command.EndOf(3), 5, note), false, 4, 5)
}

func TestReplay_EndsWhenCompactionOvertakesIt(t *testing.T) {
	r, _ := openDeferred(t)
	head := r.State().Head
	head.Oldest = 2
	must(t, r.Apply(Update{Head: head}))
	wantError(t, errorOf(view(t, r).GetAt("k/a", 4)), command.ErrCompacted)
	must(t, r.Apply(Update{Head: Head{Revision: 7, Oldest: 7}, Changes: []command.Change{deleted(6, "k/a")}}))
	must(t, r.Apply(next(r, "k/b", "8")))
	must(t, r.Replay(command.EndOf(1), command.EndOf(2), []command.Change{set(2, 0, "k/a", "2")}))
	wantContents(t, r, "k/b=8")
	if from := r.HistoryFrom(); from != 0 {
		t.Errorf("the replica still waits for the history up to revision %d", from)
	}
}
