package store

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/lossreport"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/setaside"
)

func asideLinesOf(t *testing.T, path string) (lines []string) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(b)) {
		var c setaside.Change
		if err := json.Unmarshal([]byte(line), &c); err != nil {
			t.Fatal(err)
		}
		lines = append(lines, c.Op+" "+c.Key+"="+string(c.Value))
	}
	return lines
}

func TestSetAside_WritesChangesAfterRevision(t *testing.T) {
	s := openTestState(t, StateConfig{})
	common := putKey(t, s, "a", "1")
	first := putKey(t, s, "a", "2")
	putKey(t, s, "b", "")
	deleteKey(t, s, "a")
	inOneEntry(t, s, func(b *Batch) { b.SetSession(&command.Session{ID: "x"}) }) // not a user key
	last := putKey(t, s, "c", "3")
	path := filepath.Join(t.TempDir(), "aside")
	a, err := s.SetAside(t.Context(), common, path)
	if want := (setaside.Summary{Changes: 4, Keys: 3, First: first, Last: last}); err != nil || a != want {
		t.Errorf("%+v, %v; want %+v", a, err, want)
	}
	if got := asideLinesOf(t, path); !slices.Equal(got, []string{"put a=2", "put b=", "delete a=", "put c=3"}) {
		t.Errorf("%q", got)
	}
	if _, err := s.SetAside(t.Context(), common, path); err == nil {
		t.Error("a file was replaced")
	}
	none := filepath.Join(t.TempDir(), "none")
	if a, err := s.SetAside(t.Context(), last, none); err != nil || a != (setaside.Summary{}) {
		t.Errorf("behind the last one: %+v, %v", a, err)
	}
	if names, err := filepath.Glob(none + "*"); err != nil || len(names) > 0 {
		t.Errorf("it left %q", names)
	}
}

// For the compacted part of the history, the file has only the last value of each key.
func TestSetAside_ReportsCompactedHistory(t *testing.T) {
	s := openTestState(t, StateConfig{})
	common := putKey(t, s, "old", "1")
	putKey(t, s, "a", "1")
	putKey(t, s, "a", "2")
	putKey(t, s, "gone", "1")
	oldest := deleteKey(t, s, "gone")
	inOneEntry(t, s, func(b *Batch) { b.Compact(oldest) })
	putKey(t, s, "b", "1")
	path := filepath.Join(t.TempDir(), "aside")
	a, err := s.SetAside(t.Context(), common, path)
	if err != nil || a.Compacted != oldest || a.Changes != 2 {
		t.Errorf("%+v, %v", a, err)
	}
	if got := asideLinesOf(t, path); !slices.Equal(got, []string{"put a=2", "put b=1"}) {
		t.Errorf("%q", got)
	}
}

func TestSetAside_RemovesTheFileOfAKilledAttempt(t *testing.T) {
	s := openTestState(t, StateConfig{})
	putKey(t, s, "a", "1")
	stale := filepath.Join(s.cfg.Dir, datadir.AsidePrefix+"earlier.jsonl.part")
	if err := os.WriteFile(stale, []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := s.SetAside(t.Context(), 0, filepath.Join(s.cfg.Dir, datadir.AsidePrefix+"now.jsonl")); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(stale); err == nil {
		t.Error("the unfinished file is still there")
	}
}

func TestSetAside_SavesTheChangesAroundACorruptRecord(t *testing.T) {
	for _, compacted := range []bool{false, true} {
		s := openUnchecked(t)
		putKey(t, s, "first", "x")
		inOneEntry(t, s, func(b *Batch) {
			setKey(t, b, "a", "x")
			setKey(t, b, "b", "to be corrupted")
			setKey(t, b, "c", "x")
		})
		last := putKey(t, s, "last", "x")
		if compacted {
			inOneEntry(t, s, func(b *Batch) { b.Compact(last) })
		}
		mustFlush(t, s)
		flipIn(t, s, "to be corrupted")
		path := filepath.Join(t.TempDir(), "aside")
		if a, err := s.SetAside(t.Context(), 0, path); err != nil || !a.Incomplete {
			t.Fatalf("%+v, %v", a, err)
		}
		got := asideLinesOf(t, path)
		slices.Sort(got)
		if !slices.Equal(got, []string{"put a=x", "put c=x", "put first=x", "put last=x"}) {
			t.Errorf("compacted %v: %q", compacted, got)
		}
	}
}

func TestSetAside_HasTheDeletesOrIsMarkedIncomplete(t *testing.T) {
	for _, history := range []string{"whole", "compacted", "new learner", "returning learner", "compacted deletes"} {
		t.Run(history, func(t *testing.T) {
			s := someState(t)
			common := putKey(t, s, "gone", "1")
			returning := openLearner(t, s)
			deleteKey(t, s, "gone")
			writeBacklog(t, s, 1)
			switch history {
			case "compacted":
				inOneEntry(t, s, func(b *Batch) { b.Compact(common + 2) })
			case "new learner":
				s = newLearner(t, alwaysOmitPast(s), StateConfig{})
			case "compacted deletes":
				last := deleteKey(t, s, "hot/0")
				inOneEntry(t, s, func(b *Batch) { b.Compact(last) })
			case "returning learner":
				syncState(t, s, returning)
				s = returning
			}
			path := filepath.Join(t.TempDir(), "aside")
			if _, err := s.SetAside(t.Context(), common, path); err != nil {
				t.Fatal(err)
			}
			data, err := os.ReadFile(path)
			if marked := strings.Contains(string(data), `"incomplete":true,"compacted":`); err != nil || marked != strings.HasPrefix(history, "compacted") {
				t.Errorf("marked %v, error %v", marked, err)
			} else if !marked && !slices.Contains(asideLinesOf(t, path), "delete gone=") {
				t.Error("the delete is missing")
			}
		})
	}
}

func TestReportLoss_NeedsNoBackfill(t *testing.T) {
	from := someState(t)
	common := putKey(t, from, "lock", "1")
	inOneEntry(t, from, func(b *Batch) {
		b.SetSession(&command.Session{ID: "holder"})
		setKey(t, b, KeptName(SpaceRetained, "lock"), "holder")
	})
	deleteKey(t, from, "lock")
	writeBacklog(t, from, 1)
	to := newLearner(t, alwaysOmitPast(from), StateConfig{})
	for common, want := range map[uint64]int{common: 1, to.Revision(): 0} {
		locks, allRecords := 0, false
		err := lossreport.ReportLoss(t.Context(), to.View, "l1", common, func(_ context.Context, w command.Witness) error {
			locks += len(w.Locks)
			allRecords = allRecords || (w.Records != nil && w.Trusted && !w.Records.Incomplete)
			return nil
		})
		if err != nil || locks != want || (want > 0 && !allRecords) {
			t.Errorf("after revision %d: %d locks, all records %v, error %v", common, locks, allRecords, err)
		}
	}
}
