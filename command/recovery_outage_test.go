package command

import (
	"testing"
	"time"
)

func TestOutages_RecognizeOnlyWritesInsideAGap(t *testing.T) {
	const hour = int64(time.Hour)
	l := Outages{}.With(Outage{10, 1 * hour, 5 * hour}).With(Outage{20, 6 * hour, 9 * hour})
	for name, c := range map[string]struct {
		outages        Outages
		revision, want uint64
		wall           int64
	}{
		"inside the first gap":              {l, 25, 10, 3 * hour},
		"inside the second gap":             {l, 25, 20, 7 * hour},
		"without a new revision":            {l, 10, 0, 3 * hour},
		"the entry before a gap":            {l, 11, 0, 1 * hour},
		"the entry after a gap":             {l, 11, 0, 5 * hour},
		"after the clock went back":         {l.EndedBy(3 * hour), 25, 0, 4 * hour},
		"in a gap that the clock went past": {l.EndedBy(3 * hour), 25, 0, 7 * hour},
		"in what remains of a gap":          {l.EndedBy(3 * hour), 25, 10, 2 * hour},
	} {
		if got := c.outages.LostAfter(c.revision, c.wall); got != c.want {
			t.Errorf("%s: LostAfter returned %d, want %d", name, got, c.want)
		}
	}
}

func TestOutages_KeepTheLatestLongGaps(t *testing.T) {
	var l Outages
	for i := range int64(2 * maxOutages) {
		l = l.With(Outage{uint64(i + 1), i * int64(time.Hour), (i + 1) * int64(time.Hour)})
	}
	l = l.With(Outage{Revision: 1000, Until: int64(time.Millisecond)})
	if len(l) != maxOutages || l[len(l)-1].Revision != 2*maxOutages {
		t.Errorf("the list has %d outages and ends with %+v", len(l), l[len(l)-1])
	}
}

func TestOutages_KeepALongGapThroughManyFailovers(t *testing.T) {
	const hour = int64(time.Hour)
	l := Outages{{Revision: 1, Until: hour}}
	for i := int64(2); i < 10*maxOutages; i++ {
		l = l.With(Outage{uint64(i), i * hour, i*hour + int64(2*time.Second)})
	}
	if got := l.LostAfter(5, hour/2); got != 1 {
		t.Errorf("LostAfter returned %d, want 1", got)
	}
}
