package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// explainGap shortens the error for a time that falls between two intervals of coverage. It replaces
// the list of all intervals with the nearest restorable times. It returns other errors unchanged.
func explainGap(err error, coverage command.Coverage, want command.Selector) error {
	cause, _, listed := strings.Cut(err.Error(), ". Restorable: ")
	before, after := nearestIntervals(coverage, want)
	if !listed || before == nil || after == nil {
		return err
	}
	remedy := fmt.Sprintf("pass --rev %d or --rev %d", before.Last.Revision, after.First.Revision)
	if !errors.Is(err, command.ErrNoMoment) { // missing or corrupt files have caused the gap
		remedy += ", or " + cliutil.Remedy(err)
	}
	text := fmt.Sprintf("%s. The nearest restorable times are %s (revision %d) before it and %s (revision %d) after it",
		cause, formatZoned(before.Until), before.Last.Revision, formatZoned(after.First.Time), after.First.Revision)
	return problem.New(remedy, "%w", &rewordedError{text, err})
}

// nearestIntervals returns the last interval that ends before the selected time, and the first that
// begins after it. Either is nil if there is no such interval.
func nearestIntervals(coverage command.Coverage, want command.Selector) (before, after *command.Interval) {
	for _, in := range coverage {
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
