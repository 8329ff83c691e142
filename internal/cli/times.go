package cli

import (
	"cmp"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/display"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// pointInTimeFlags select a point in time, either by time or by revision.
type pointInTimeFlags struct {
	flag, text string
	time       time.Time
	revision   uint64
}

func (f *pointInTimeFlags) add(cmd *cobra.Command, flag string) {
	f.flag = flag
	cmd.Flags().StringVar(&f.text, flag, "", "point in time to return to, "+display.TimeHelp)
	cmd.Flags().Uint64Var(&f.revision, "rev", 0, "revision to return to")
}

// parse validates the flags and prints how it interpreted the time. It rejects a flag with an empty
// value, which would otherwise select the newest state.
func (f *pointInTimeFlags) parse(cmd *cobra.Command) (err error) {
	byTime, byRevision := cmd.Flags().Changed(f.flag), cmd.Flags().Changed("rev")
	switch f.time, err = display.ParseTimeFlag("--"+f.flag, f.text); {
	case err != nil:
	case byTime && byRevision:
		err = problem.New("remove one of them", "--%s and --rev cannot be used together", f.flag)
	case (byTime || byRevision) && !f.given():
		err = problem.New("specify a time, or a revision of 1 or more", "the point in time is empty")
	case f.time.After(time.Now()):
		err = problem.New("check the date, or add a time zone", "%s is in the future", display.ZonedTime(f.time))
	case byTime:
		err = cmp.Or(display.PrintParsedTime(cmd, f.text, f.time), checkImpliedDate(cmd, f.flag, f.time))
	}
	return err
}

// checkImpliedDate objects if a flag has a time of day without a date, whose last occurrence t is further away
// than its next one. A time from a clock that is ahead, as in a zone further east, would revert most of a day.
func checkImpliedDate(cmd *cobra.Command, flag string, t time.Time) error {
	if t.IsZero() || time.Since(t) <= 12*time.Hour {
		return nil
	}
	text, _ := cmd.Flags().GetString(flag)
	if _, err := units.ParseTime(t.Format(time.DateOnly)+" "+text, time.Now()); err != nil {
		return nil // The text has a date already, or is relative.
	}
	return cliutil.Guard(cmd, "", fmt.Sprintf("--%s %s was %s ago", flag, text, units.Span(time.Since(t))), "check the time zone, or add the date if you mean that time")
}

func (f *pointInTimeFlags) given() bool { return f.text != "" || f.revision > 0 }

// printPointInTime prints the revision and time that were selected, and their source.
func printPointInTime(cmd *cobra.Command, found command.Found, source string) {
	fmt.Fprintf(cmd.ErrOrStderr(), "using revision %d of %s, from %s\n", found.Revision, display.ZonedTime(found.Time), source)
	if len(found.Also) > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "the leader's clock also passed that time after revisions %v; use --rev to choose one\n", found.Also)
	}
}
