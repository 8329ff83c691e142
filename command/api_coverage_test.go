package command_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/backupcoverage"
)

func minute(n uint64) time.Time { return time.Date(2026, 3, 1, 0, int(n), 0, 0, time.UTC) }

// timeline is a test timeline. minutes holds the minute at which each of its revisions was made.
type timeline struct {
	number, first, follows uint64
	minutes                []uint64
}

func (l timeline) at(revision uint64) command.PointInTime {
	made := l.minutes[revision-l.first]
	return command.PointInTime{Revision: revision, Time: minute(made), Lineage: fmt.Sprint(revision, "@", made)}
}

type timelines []timeline

func (all timelines) coverage() (c command.Coverage) {
	for _, l := range all {
		last := l.at(l.first + uint64(len(l.minutes)) - 1)
		c = append(c, command.Interval{Timeline: l.number, Follows: l.follows, First: l.at(l.first), Last: last, Until: last.Time})
	}
	return c
}

func (all timelines) MomentAt(i int, revision uint64) (command.PointInTime, error) {
	return all[i].at(revision), nil
}

func (all timelines) Crossings(i int, t time.Time) (found []command.Crossing, err error) {
	for k := range uint64(len(all[i].minutes) - 1) {
		if m, next := all[i].at(all[i].first+k), all[i].at(all[i].first+k+1); !m.Time.After(t) && next.Time.After(t) {
			found = append(found, command.Crossing{m, next.Time})
		}
	}
	return found, nil
}

func TestCoverageFind_RejectsUncoveredOrAmbiguousSelectors(t *testing.T) {
	// The cluster was rolled back to revision 2 after minute 30, and made another revision 3 at minute 50.
	all := timelines{{1, 1, 0, []uint64{5, 10, 20, 30}}, {2, 2, 1, []uint64{10, 50, 60}}}
	for _, test := range []struct {
		want   command.Selector
		result string
	}{
		{command.Selector{Time: minute(1)}, "is before the oldest restorable time, 2026-03-01T00:05:00Z"},
		{command.Selector{Time: minute(7), Timeline: 2}, "is not covered"},
		{command.Selector{Time: minute(7)}, "1@5"},
		{command.Selector{Time: minute(15)}, "2@10"},
		{command.Selector{Time: minute(25)}, "timeline 1, revision 3, written 2026-03-01T00:20:00Z; timeline 2, revision 2"},
		{command.Selector{Time: minute(25), Timeline: 1}, "3@20"},
		{command.Selector{Time: minute(40)}, "timeline 1, revision 4, written 2026-03-01T00:30:00Z; timeline 2, revision 2"},
		{command.Selector{Time: minute(40), Timeline: 1}, "after the end of timeline 1"},
		{command.Selector{Time: minute(55)}, "3@50"},
		{command.Selector{Time: minute(60)}, "4@60"},
		{command.Selector{Time: minute(61)}, "after the end of timeline 2"},
		{command.Selector{Revision: 2}, "2@10"},
		{command.Selector{Revision: 3}, "more than one timeline"},
		{command.Selector{Revision: 3, Timeline: 2}, "3@50"},
		{command.Selector{Revision: 5}, "Restorable: timeline 1, revisions 1 to 4"},
	} {
		found, _, err := all.coverage().Find(test.want, all)
		if (err != nil && (!errors.Is(err, command.ErrNoPointInTime) || !strings.Contains(err.Error(), test.result))) || (err == nil && found.Lineage != test.result) {
			t.Errorf("%+v: got %q, %v; want %s", test.want, found.Lineage, err, test.result)
		}
	}
}

func TestCoverageFind_NamesTheTimesNearestToAGap(t *testing.T) {
	all := timelines{{1, 10, 0, []uint64{10, 15}}, {1, 20, 0, []uint64{20, 25}}, {1, 30, 0, []uint64{30, 35}}, {1, 40, 0, []uint64{40, 45}}}
	_, _, err := all.coverage().Find(command.Selector{Time: minute(27)}, all)
	const want = "in between. The nearest restorable times are 2026-03-01T00:25:00Z (revision 21) before it and 2026-03-01T00:30:00Z (revision 30) after it"
	if e, ok := errors.AsType[*command.Error](err); !ok || !errors.Is(err, command.ErrNoPointInTime) || !strings.HasSuffix(e.Detail, want) || e.Hint != "pass --rev 21 or --rev 30" {
		t.Errorf("got %#v", err)
	}
}

// revisions makes an interval in which revision n was made at minute n.
func revisions(timeline, follows, first, last uint64) command.Interval {
	return command.Interval{
		Timeline: timeline, Follows: follows, Until: minute(last),
		First: command.PointInTime{Revision: first, Time: minute(first)}, Last: command.PointInTime{Revision: last, Time: minute(last)},
	}
}

func TestCoverageLost_CountsEverythingButRetention(t *testing.T) {
	r := revisions
	for name, test := range map[string]struct {
		before, now command.Coverage
		retained    uint64
		want        string
	}{
		"growth":                  {command.Coverage{r(1, 0, 1, 5)}, command.Coverage{r(1, 0, 1, 50)}, 0, ""},
		"retention":               {command.Coverage{r(1, 0, 1, 5)}, command.Coverage{r(1, 19, 20, 50)}, 21, ""},
		"start deleted too early": {command.Coverage{r(1, 0, 1, 5)}, command.Coverage{r(1, 19, 20, 50)}, 10, "1-19 "},
		"gap in the middle":       {command.Coverage{r(1, 0, 1, 5)}, command.Coverage{r(1, 0, 1, 9), r(1, 19, 20, 50)}, 0, "10-19 "},
		"known gap":               {command.Coverage{r(1, 0, 1, 9), r(1, 19, 20, 22)}, command.Coverage{r(1, 0, 1, 9), r(1, 19, 20, 50)}, 0, ""},
		"emptied":                 {command.Coverage{r(1, 0, 1, 5)}, command.Coverage{r(2, 29, 30, 31)}, 0, "1-29 "},
		"history ended first":     {command.Coverage{r(1, 0, 1, 5)}, command.Coverage{r(1, 0, 1, 9), r(2, 29, 30, 31)}, 0, "10-29 "},
		"restore with a leap":     {command.Coverage{r(1, 0, 1, 5)}, command.Coverage{r(1, 0, 1, 9), r(2, 9, 30, 31)}, 0, ""},
		"rollback":                {command.Coverage{r(1, 0, 1, 5)}, command.Coverage{r(1, 0, 1, 9), r(2, 5, 6, 31)}, 0, ""},
		"old timeline deleted":    {command.Coverage{r(1, 0, 1, 9), r(2, 5, 6, 7)}, command.Coverage{r(2, 5, 6, 31)}, 0, "1-9 "},
		"old timeline expired":    {command.Coverage{r(1, 0, 1, 9), r(2, 9, 10, 11)}, command.Coverage{r(2, 9, 10, 31)}, 11, ""},
	} {
		got := ""
		for _, gap := range test.now.Lost(test.before, minute(test.retained)) {
			got += fmt.Sprintf("%d-%d ", gap.First.Revision, gap.Last.Revision)
		}
		if got != test.want {
			t.Errorf("%s: lost %q, want %q", name, got, test.want)
		}
	}
}

func TestCoverageRecord_KeepsALossUntilARepairAcceptsIt(t *testing.T) {
	var r backupcoverage.CoverageRecord
	update := func(location string, wantLosses int, c ...command.Interval) {
		t.Helper()
		r.Update(location, c, time.Time{}, minute(0))
		if len(r.Losses) != wantLosses {
			t.Fatalf("losses %+v, want %d", r.Losses, wantLosses)
		}
	}
	head, tail := revisions(1, 0, 1, 9), revisions(1, 19, 20, 50)
	update("a", 0, revisions(1, 0, 1, 5))
	update("a", 1, head, tail)
	update("a", 1, head, tail)
	tail.Repaired = true
	update("a", 0, head, tail)
	update("a", 1, tail) // the earlier repair does not cover this
	update("b", 1, revisions(1, 59, 60, 60))
	r.Off = true
	update("b", 1, revisions(1, 59, 60, 65), revisions(2, 79, 80, 80))
	r.Off = true
	update("b", 3, revisions(3, 89, 90, 90)) // emptied while it was off
}
