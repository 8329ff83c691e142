package applications

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

const (
	// changeInterval is the time between two changes of the watched key. The value 1 is due at the fault.
	changeInterval = time.Second
	// stuckAfter is how far behind an activity must be at the end to count as stuck.
	stuckAfter = 10 * time.Second
)

// event is a line of an application's output.
type event struct {
	at               time.Time
	activity, result string
	value            int // that a watch has seen
}

func parseEvent(at time.Time, line string) event {
	e := event{at: at}
	_, _ = fmt.Sscan(line, &e.activity, &e.result, &e.value) // most lines have no value
	return e
}

type history []event

func (h history) of(activity, result string) history {
	return slices.DeleteFunc(slices.Clone(h), func(e event) bool { return e.activity != activity || e.result != result })
}

func (h history) after(t time.Time) history {
	return slices.DeleteFunc(slices.Clone(h), func(e event) bool { return !e.at.After(t) })
}

// lag returns how far an activity was behind between the fault and the end: at most, and at the end. Writes are
// behind since their last success, and a watch since the first change that it has not seen was due.
func (h history) lag(activity string, fault, end time.Time) (longest, last time.Duration) {
	since := fault
	for _, e := range h.of(activity, "ok").after(fault) {
		longest = max(longest, e.at.Sub(since))
		if activity == "put" {
			since = e.at
		} else if e.value > 0 {
			since = fault.Add(time.Duration(e.value) * changeInterval)
		}
	}
	last = end.Sub(since)
	return max(longest, last), last
}

// progress describes the slowest of the activities, and reports whether all have recovered.
func (h history) progress(activities []string, fault, end time.Time) (text string, recovered bool) {
	var pause time.Duration
	var mark string
	for _, activity := range activities {
		longest, last := h.lag(activity, fault, end)
		failures := h.of(activity, "error").after(fault)
		switch {
		case last > stuckAfter && len(failures) == 0:
			return "**silent**", false
		case last > stuckAfter:
			return "**stuck**", false
		case len(failures.after(end.Add(-stuckAfter))) > 0:
			mark = "~"
		}
		pause = max(pause, longest)
	}
	return fmt.Sprintf("%.1f%s", pause.Seconds(), mark), true
}

// verdict returns an application's cell in the table, and whether it has survived. freed says that the
// cluster no longer regards it as the holder of its lock.
func (h history) verdict(activities []string, fault, end time.Time, freed bool) (cell string, survived bool) {
	cell, survived = h.progress([]string{"put"}, fault, end)
	watches := slices.DeleteFunc(slices.Clone(activities), func(a string) bool { return a == "put" || a == "lock" })
	if len(watches) > 0 {
		text, recovered := h.progress(watches, fault, end)
		cell += " / " + text
		survived = survived && recovered
	}
	switch {
	case len(h.of("lock", "error")) > 0:
		return cell + ", **lost**", false
	case freed:
		return cell + ", **lost unnoticed**", false
	}
	return cell, survived
}

func TestVerdict_TellsRecoveryFromFailure(t *testing.T) {
	fault := time.Unix(0, 0)
	for _, c := range []struct {
		lines map[int]string // by the second after the fault
		freed bool
		want  string
	}{
		{map[int]string{1: "put error", 7: "put ok", 8: "watch ok 8"}, false, "7.0 / 8.0"},
		{map[int]string{7: "put ok", 8: "watch ok 8", 9: "put error"}, false, "7.0~ / 8.0"},
		{map[int]string{1: "put ok", 2: "put error", 8: "watch ok 8"}, false, "**stuck** / 8.0"},
		{map[int]string{7: "put ok", 11: "watch ok 1"}, false, "7.0 / **silent**"},
		{map[int]string{7: "put ok", 11: "watch error"}, false, "7.0 / **stuck**"},
		{map[int]string{7: "put ok", 8: "watch ok 8", 9: "lock error"}, false, "7.0 / 8.0, **lost**"},
		{map[int]string{7: "put ok", 8: "watch ok 8"}, true, "7.0 / 8.0, **lost unnoticed**"},
	} {
		var h history
		for second := range 12 {
			h = append(h, parseEvent(fault.Add(time.Duration(second)*time.Second), c.lines[second]))
		}
		cell, survived := h.verdict([]string{"put", "watch", "lock"}, fault, fault.Add(12*time.Second), c.freed)
		if cell != c.want || survived == strings.Contains(c.want, "**") {
			t.Errorf("%v: got %q, %v, want %q", c.lines, cell, survived, c.want)
		}
	}
}
