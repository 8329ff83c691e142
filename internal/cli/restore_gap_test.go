package cli

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

// emptySearcher is a command.Searcher that finds nothing.
type emptySearcher struct{ command.Searcher }

func (emptySearcher) Crossings(int, time.Time) ([]command.Crossing, error) { return nil, nil }

func TestExplainGap_NamesTheNearestRestorableTimes(t *testing.T) {
	at := func(minute uint64) command.Moment {
		return command.Moment{Revision: minute, Time: time.Date(2026, 3, 1, 14, int(minute), 0, 0, time.Local)}
	}
	var coverage command.Coverage
	for _, first := range []uint64{10, 20, 30, 40} {
		coverage = append(coverage, command.Interval{Timeline: 1, First: at(first), Last: at(first + 5), Until: at(first + 5).Time})
	}
	explain := func(minute uint64) (plain, explained error) {
		want := command.Selector{Time: at(minute).Time}
		_, _, plain = coverage.Find(want, emptySearcher{})
		return plain, explainGap(plain, coverage, want)
	}
	_, err := explain(27)
	want := "The nearest restorable times are " + formatZoned(at(25).Time) + " (revision 25) before it and " +
		formatZoned(at(30).Time) + " (revision 30) after it; pass --rev 25 or --rev 30"
	if got := cliutil.Explain(err); !errors.Is(err, command.ErrNoMoment) || !strings.HasSuffix(got, want) || strings.Contains(got, "Restorable:") {
		t.Error(got)
	}
	for _, minute := range []uint64{1, 50} {
		if plain, explained := explain(minute); explained != plain {
			t.Errorf("minute %d is in no gap, but the error is %v", minute, explained)
		}
	}
}
