package undo

import (
	"fmt"
	"slices"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal/journaltest"
)

// runAndList runs an undo, and describes each step that it reports.
func runAndList(t *testing.T, c Cluster, r Request) (sum command.UndoSummary, listed []string) {
	t.Helper()
	sum, err := Run(t.Context(), c, r, func(steps []command.UndoStep, _ command.UndoProgress) error {
		for _, s := range steps {
			now := "none"
			if s.Now != nil {
				now = string(s.Now.Value)
			}
			listed = append(listed, fmt.Sprintf("%s %s=%s at %d by %c: %s", s.Action, s.Key, now, s.Index, s.Author.Accessor[0], s.Conflict))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return sum, listed
}

func TestRun_ReportsTheCurrentStateWhenResumed(t *testing.T) {
	c := journaltest.NewCluster(t, "c")
	r := Request{To: writeAs(t, c, "me", "a=0", "b=0", "c=0", "d=0"), Index: writeAs(t, c, "me", "-a", "b=1", "c=1", "d=1", "e=1"), Force: true, Apply: true}
	r.Past = History(t.Context(), c, "", r.To, false)
	runAndList(t, c, r)
	later := writeAs(t, c, "other", "c=2", "-d")
	want := []string{fmt.Sprintf("revert c=2 at %d by o: changed meanwhile", later), fmt.Sprintf("create d=none at %d by o: changed meanwhile", later)}
	r.Resumed = true
	for _, r.Apply = range []bool{false, true} {
		if sum, listed := runAndList(t, c, r); sum != (command.UndoSummary{Conflicts: 2, Skipped: 3}) || !slices.Equal(listed, want) {
			t.Errorf("apply=%v: %+v with %q", r.Apply, sum, listed)
		}
	}
}
