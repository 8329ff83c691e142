package restorecmd

import (
	"testing"

	"github.com/holdfast-db/holdfast/client"
)

func TestUndoFacts_Decide(t *testing.T) {
	type facts = undoFacts
	applied := undoSteps{hasWork: true, applies: true, printsResult: true}
	doubted := undoSteps{doubtsResume: true, hasWork: true, applies: true, printsResult: true}
	for name, c := range map[string]struct {
		change func(*facts)
		want   undoSteps
	}{
		"nothing at a point in time": {func(*facts) {}, undoSteps{checksPrefix: true, awaits: true}},
		"nothing for one change":     {func(f *facts) { f.options.Change = 7 }, undoSteps{awaits: true}},
		"only conflicts":             {func(f *facts) { f.sum.Conflicts = 1 }, undoSteps{awaits: true}},
		"only ephemeral keys":        {func(f *facts) { f.sum.Ephemeral = 1 }, undoSteps{awaits: true}},
		"changes":                    {func(f *facts) { f.sum.Reverted = 1 }, applied},
		"a partial preview":          {func(f *facts) { f.partial = true }, applied},
		"only a pause of locks":      {func(f *facts) { f.options.Change, f.plan.PausesLocks = 7, true }, applied},
		"a dry run":                  {func(f *facts) { f.sum.Reverted, f.dryRun = 1, true }, undoSteps{hasWork: true}},
		"JSON":                       {func(f *facts) { f.sum.Reverted, f.json = 1, true }, undoSteps{hasWork: true, applies: true}},
		"resumed and complete":       {func(f *facts) { f.options.Index = 9 }, undoSteps{awaits: true, printsResult: true}},
		"resumed for the journals": {func(f *facts) {
			f.options.Index, f.options.WaitFor = 9, []client.WriteOption{client.Journaled(1, 0)}
		}, applied},
		"resumed with a warning": {func(f *facts) { f.options.Index, f.plan.Warning, f.sum.Reverted = 9, "w", 1 }, applied},
		"resumed, and recreates": {func(f *facts) { f.options.Index, f.plan.Warning, f.sum.Created = 9, "w", 1 }, doubted},
	} {
		var f facts
		c.change(&f)
		if got := f.decide(); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}
