package command

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// The sources from which an earlier state can be restored.
const (
	SourceHistory = "history"
	SourceBackup  = "backup"
	SourceJournal = "journal"
)

// Interval is a range of revisions in one timeline that can all be restored from one source. A
// timeline is an unbroken sequence of revisions; a new one begins when a cluster is restored or
// rolled back, or a site is promoted.
type Interval struct {
	// Source is SourceHistory, SourceBackup or SourceJournal. Name is the name of the journal, if it is known.
	Source string `json:",omitempty"`
	Name   string `json:",omitempty"`
	// Timeline is the number of the timeline in its backup or journal, or 0 for history. Start is
	// the revision at which the timeline began, which distinguishes timelines with the same number.
	Timeline uint64 `json:",omitempty"`
	Start    uint64 `json:",omitempty"`
	// Follows is the revision that preceded First in the cluster. A restore or a site promotion can
	// skip revisions.
	Follows     uint64 `json:",omitempty"`
	First, Last PointInTime
	// Until is the latest time at which the revision Last is known to have been the current state.
	// For a journal that has stopped, Until equals Last.Time, because the journal does not know
	// what happened after its last change.
	Until time.Time `json:",omitzero"`
	// Repaired is true if an operator has accepted the gap before the interval, by repairing the journal.
	Repaired bool `json:",omitempty"`
}

// SameTimeline reports whether i and o belong to the same timeline.
func (i *Interval) SameTimeline(o *Interval) bool {
	sameSource := i.Source == o.Source && i.Name == o.Name
	return sameSource && i.Timeline == o.Timeline && i.Start == o.Start && i.First.Epoch == o.First.Epoch
}

// Label returns the source and the timeline as text for a message.
func (i *Interval) Label() string {
	words := strings.Fields(i.Source + " " + i.Name)
	if i.Source == SourceBackup {
		words = words[:1]
	}
	if i.Timeline > 0 {
		words = append(words, fmt.Sprint("timeline ", i.Timeline))
	}
	return strings.Join(words, " ")
}

// Describe returns the interval as text for a message.
func (i *Interval) Describe() string {
	return fmt.Sprintf("%s, revisions %d to %d (%s to %s)", i.Label(), i.First.Revision, i.Last.Revision, messageTime(i.First.Time), messageTime(i.Until))
}

func messageTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.999Z") }

// Coverage lists the intervals that can be restored. The intervals of one source are in the order
// in which they were written.
//
// Its methods are the only code that decides whether a time or revision can be restored, and
// whether an interval has been lost.
type Coverage []Interval

// Describe returns the intervals as text for a message.
func (c Coverage) Describe() string {
	const most = 8
	var texts []string
	if len(c) > most {
		texts, c = []string{fmt.Sprintf("%d earlier intervals", len(c)-most)}, c[len(c)-most:]
	}
	for i := range c {
		texts = append(texts, c[i].Describe())
	}
	return strings.Join(texts, "; ")
}

// BySource splits c into one Coverage per source.
func (c Coverage) BySource() (all []Coverage) {
	for i := range c {
		if i == 0 || c[i].Source != c[i-1].Source || c[i].Name != c[i-1].Name {
			all = append(all, nil)
		}
		all[len(all)-1] = append(all[len(all)-1], c[i])
	}
	return all
}

// Selector names a point in time by a revision, or by a time if Revision is 0.
type Selector struct {
	Revision uint64
	Time     time.Time
	// Timeline, unless it is 0, restricts the search to the timeline with this number.
	Timeline uint64
}

func (s Selector) describe() string {
	text := messageTime(s.Time)
	if s.Revision > 0 {
		text = fmt.Sprint("revision ", s.Revision)
	}
	if s.Timeline > 0 {
		text += fmt.Sprint(" of timeline ", s.Timeline)
	}
	return text
}

// Searcher reads the contents of the intervals of a Coverage. Its methods identify an interval by
// its index.
type Searcher interface {
	// MomentAt returns the PointInTime of a revision that lies within an interval.
	MomentAt(interval int, revision uint64) (PointInTime, error)
	// Crossings returns the revisions of an interval that were current at time t: each was made at
	// or before t, and its successor after t. There can be several if the clock has jumped. The
	// result is empty if the interval cannot be read.
	Crossings(interval int, t time.Time) ([]Crossing, error)
}

// choice is one state that matches a Selector.
type choice struct {
	Found
	interval int
}

// Find returns the state that a selector names, and the index of its interval. It returns
// ErrNoPointInTime, with a list of the alternatives, if no interval covers the selector or if the
// selector matches different states on two timelines.
func (c Coverage) Find(want Selector, in Searcher) (Found, int, error) {
	var choices []choice
	for i := range c {
		if want.Timeline != 0 && c[i].Timeline != want.Timeline {
			continue
		}
		found, ok, err := c.search(i, want, in)
		if err != nil {
			return Found{}, 0, err
		}
		if ok {
			choices = append(choices, choice{found, i})
		}
	}
	if len(choices) == 0 {
		return Found{}, 0, c.notCovered(want)
	}
	if want.Revision == 0 && want.Timeline == 0 {
		choices = append(choices, c.rivals(want.Time, choices)...)
	}
	last := choices[len(choices)-1]
	if slices.ContainsFunc(choices, func(o choice) bool { return o.Revision != last.Revision || o.Lineage != last.Lineage }) {
		return Found{}, 0, c.ambiguous(want, choices)
	}
	return last.Found, last.interval, nil
}

func (c Coverage) search(i int, want Selector, in Searcher) (found Found, ok bool, err error) {
	if want.Revision > 0 {
		if ok = c[i].First.Revision <= want.Revision && want.Revision <= c[i].Last.Revision; ok {
			found.Moment, err = in.MomentAt(i, want.Revision)
		}
		return found, ok, err
	}
	crossings, err := in.Crossings(i, want.Time)
	if c[i].endsAt(want.Time) {
		crossings = append(crossings, Crossing{Moment: c[i].Last, Until: c[i].Until})
	}
	if err != nil || len(crossings) == 0 {
		return found, false, err
	}
	return Narrowest(crossings), true, nil
}

// endsAt reports whether the interval's last revision is known to have been the current state at
// time t.
func (i *Interval) endsAt(t time.Time) bool {
	return (t.Equal(i.Last.Time) && !i.Until.IsZero()) || (t.After(i.Last.Time) && t.Before(i.Until))
}

// rivals finds further candidates for the state at time t after a disk revert. Each of the given
// choices claims that nothing changed during some period. If another interval began by t and made
// its last change within that period, its final state is a candidate too. This happens because the
// timeline created by a disk revert looks idle for the whole time in which the old timeline was in
// use.
func (c Coverage) rivals(t time.Time, choices []choice) (rivals []choice) {
	for i := range c {
		end := c[i].Last.Time
		if c[i].First.Time.After(t) || slices.ContainsFunc(choices, func(o choice) bool { return o.interval == i }) {
			continue
		}
		if slices.ContainsFunc(choices, func(o choice) bool { return end.After(o.Time) && end.Before(o.Until) }) {
			rivals = append(rivals, choice{Found{Moment: c[i].Last}, i})
		}
	}
	return rivals
}

func (c Coverage) ambiguous(want Selector, choices []choice) error {
	slices.SortFunc(choices, func(a, b choice) int { return a.interval - b.interval })
	var texts []string
	for _, o := range choices {
		format := "%s, revision %d, written %s"
		if want.Revision == 0 && o.Time.After(want.Time) { // the interval could not be searched
			format = "%s, which continues to revision %d, written %s"
		}
		texts = append(texts, fmt.Sprintf(format, c[o.interval].Label(), o.Revision, messageTime(o.Time)))
	}
	err := ErrNoPointInTime.With("%s matches more than one timeline, because the cluster was reverted or another site was promoted. The choices are: %s",
		want.describe(), strings.Join(texts, "; "))
	err.Hint = "choose a timeline of a backup or journal with --from and --timeline, or a revision of history with --rev"
	return err
}

func (c Coverage) notCovered(want Selector) error {
	for i := len(c) - 1; i >= 0 && want.Revision == 0; i-- {
		if end := &c[i]; (want.Timeline == 0 || end.Timeline == want.Timeline) && want.Time.After(end.Last.Time) {
			return c.afterEnd(want, end)
		}
	}
	if len(c) > 0 && want.Revision == 0 && want.Timeline == 0 {
		oldest := slices.MinFunc(c, func(a, b Interval) int { return a.First.Time.Compare(b.First.Time) })
		if want.Time.Before(oldest.First.Time) {
			return ErrNoPointInTime.With("%s is before the oldest restorable time, %s", want.describe(), messageTime(oldest.First.Time))
		}
	}
	return ErrNoPointInTime.With("%s is not covered. Restorable: %s", want.describe(), c.Describe())
}

// afterEnd returns the error for a time after the interval end. If the time is in a gap, the error
// names the nearest restorable times. Otherwise it lists the intervals.
func (c Coverage) afterEnd(want Selector, end *Interval) error {
	cause := fmt.Sprintf("%s is after the end of %s, and the cluster may have changed in between", want.describe(), end.Label())
	before, after := c.nearest(want)
	if before == nil || after == nil {
		err := ErrNoPointInTime.With("%s. Restorable: %s", cause, c.Describe())
		err.Hint = fmt.Sprintf("to use the last known state before that time, pass --rev %d", end.Last.Revision)
		return err
	}
	err := ErrNoPointInTime.With("%s. The nearest restorable times are %s (revision %d) before it and %s (revision %d) after it",
		cause, messageTime(before.Until), before.Last.Revision, messageTime(after.First.Time), after.First.Revision)
	err.Hint = fmt.Sprintf("pass --rev %d or --rev %d", before.Last.Revision, after.First.Revision)
	return err
}

// nearest returns the last interval that ends before the selected time, and the first that begins
// after it. Either is nil if there is no such interval.
func (c Coverage) nearest(want Selector) (before, after *Interval) {
	for _, in := range c {
		switch {
		case want.Timeline != 0 && in.Timeline != want.Timeline:
		case !in.Until.After(want.Time) && (before == nil || in.Until.After(before.Until)):
			before = &in
		case in.First.Time.After(want.Time) && (after == nil || in.First.Time.Before(after.First.Time)):
			after = &in
		}
	}
	return before, after
}
