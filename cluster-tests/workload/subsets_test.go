package workload

import (
	"testing"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
)

func TestSameInBothFolders_FindsPartialTransactions(t *testing.T) {
	at := func(folder, value string, revision uint64) Entry {
		return Entry{Key: folder + "07", Value: []byte(marker(folder) + value), ModifyIndex: revision}
	}
	for name, test := range map[string]struct {
		entries []Entry
		same    bool
	}{
		"both deleted":        {nil, true},
		"both written":        {[]Entry{at(keptFolder, "a", 5), at(innerFolder, "a", 5)}, true},
		"one is behind":       {[]Entry{at(keptFolder, "b", 6), at(innerFolder, "a", 5)}, false},
		"one appears absent":  {[]Entry{at(keptFolder, "a", 5)}, false},
		"one missed a delete": {[]Entry{at(innerFolder, "a", 5)}, false},
	} {
		if err := sameInBothFolders(test.entries, innerFolder); (err == nil) != test.same {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestTurnedAway_ReportsOnlyUnexpectedRejections(t *testing.T) {
	found := turnedAway([]history.Op{
		{ID: 0, Workload: "set", Why: "503 no leader"},
		{ID: 1, Workload: "subsets", Why: "421 outside the subset"},
		{ID: 2, Workload: "set", Why: "421 outside the subset"},
	})
	if len(found) != 1 || found[0].Ops[0] != 2 {
		t.Errorf("found %v, want only request 2", found)
	}
}
