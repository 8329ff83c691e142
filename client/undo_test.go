package client_test

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestUndo_ReportsOnlyTheRemainingWorkOfAnEarlierPlan(t *testing.T) {
	long.Skip(t)
	c := exampleClient()
	defer c.Close()
	put := func(value string) uint64 {
		_, meta, err := c.Put(t.Context(), "resumed/k", []byte(value))
		if err != nil {
			t.Fatal(err)
		}
		return meta.Index
	}
	o := client.UndoOptions{Revision: put("good"), Index: put("bad")}
	for i, want := range []struct{ changes, skipped uint64 }{{1, 0}, {0, 1}, {0, 1}} {
		o.DryRun = i == 1
		if _, sum, err := c.Undo(t.Context(), "resumed/", o); err != nil || sum.Changes() != want.changes || sum.Skipped != want.skipped {
			t.Errorf("call %d: %+v, %v", i, sum, err)
		}
	}
	o.Revision, o.Index = o.Index, o.Revision
	if _, _, err := c.Undo(t.Context(), "resumed/", o); err == nil || !strings.Contains(err.Error(), "after the plan's index") {
		t.Errorf("a revision after the plan: %v", err)
	}
}
