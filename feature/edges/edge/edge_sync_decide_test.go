package edge

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

func TestSyncFacts_Decide(t *testing.T) {
	type facts = syncFacts
	download, rewrite := syncDecision{newest: true}, syncDecision{newest: true, rewrites: true}
	repair := syncDecision{base: 10, advancesReplica: true, shared: true}
	visibleRepair := syncDecision{base: 10, advancesReplica: true, shared: true, rewrites: true}
	atTarget := func(f *facts) { f.target.Revision, f.target.Lineage = 10, command.Lineage{1} }
	for name, c := range map[string]struct {
		change   func(*facts) // of a sound replica at revision 10, whose upstream is at 20 and has all history
		compares bool
		want     syncDecision
	}{
		"a new edge":                     {func(f *facts) { f.revision = 0 }, false, download},
		"other prefixes":                 {func(f *facts) { f.servesAll = false }, false, download},
		"its revision is compacted":      {func(f *facts) { f.differs, f.target.Oldest = true, 12 }, true, download},
		"its revision is unverified":     {func(f *facts) { f.differs, f.target.Oldest = true, 11 }, true, rewrite},
		"outages verify it":              {func(f *facts) { f.differs, f.historyFrom = true, 15 }, true, download},
		"no outages are recorded":        {func(f *facts) { f.differs, f.historyFrom, f.knowsOutages = true, 15, false }, true, rewrite},
		"a restore has followed it":      {func(f *facts) { f.differs, f.historyFrom, f.target.Restored = true, 15, 11 }, true, rewrite},
		"lost revisions":                 {func(f *facts) { f.planLost = true }, false, syncDecision{base: 20, rewrites: true}},
		"lost and compacted revisions":   {func(f *facts) { f.lostAfter = 5 }, false, rewrite},
		"lost revisions at the target":   {func(f *facts) { atTarget(f); f.planLost = true }, false, syncDecision{base: 10, rewrites: true}},
		"wrong data":                     {func(f *facts) { atTarget(f); f.differs = true }, true, visibleRepair},
		"a compaction in the meantime":   {func(f *facts) { atTarget(f); f.differs, f.compacted = true, true }, true, repair},
		"a failed verification":          {func(f *facts) { atTarget(f); f.doubted = true }, false, visibleRepair},
		"corruption":                     {func(f *facts) { atTarget(f); f.corrupt = true }, false, repair},
		"corruption without a lineage":   {func(f *facts) { f.target.Revision, f.corrupt = 10, true }, false, syncDecision{base: 10, shared: true}},
		"neither a lineage nor outages":  {func(f *facts) { f.target.Revision, f.corrupt, f.knowsOutages = 10, true, false }, false, syncDecision{base: 10}},
		"corruption and missing history": {func(f *facts) { atTarget(f); f.corrupt, f.backfilling = true, true }, false, syncDecision{newest: true, advancesReplica: true, shared: true}},
	} {
		f := facts{revision: 10, target: edgedb.Head{Revision: 20}, servesAll: true, knowsOutages: true}
		c.change(&f)
		if compares, got := f.comparesFirst(), f.decide(); compares != c.compares || got != c.want {
			t.Errorf("%s: compares %t, and decides %+v; want %t and %+v", name, compares, got, c.compares, c.want)
		}
	}
}
