package display

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// TimeHelp gives examples of the times that ParseTimeFlag accepts.
const TimeHelp = "such as 14:05, '2026-03-01 14:05', 'yesterday 9:30 UTC' or '10m ago'"

// ParseTimeFlag parses the value of a time flag. It returns the zero time if text is empty.
func ParseTimeFlag(flag, text string) (t time.Time, err error) {
	if text == "" {
		return t, nil
	}
	if t, err = units.ParseTime(text, time.Now()); err != nil {
		return t, problem.New("correct "+flag, "%w", err)
	}
	return t, nil
}

// ZonedTime formats t in local time, with the name of the zone.
func ZonedTime(t time.Time) string { return t.Local().Format("2006-01-02 15:04:05 MST") }

// PrintParsedTime tells the user that text was interpreted as t.
func PrintParsedTime(cmd *cobra.Command, text string, t time.Time) error {
	_, err := fmt.Fprintf(cmd.ErrOrStderr(), "%q is interpreted as %s\n", text, t.Format("Mon 2006-01-02 15:04:05 MST (UTC-07:00)"))
	return err
}

// Time formats t in local time. The zero time is "never".
func Time(t time.Time) string {
	if t.IsZero() {
		return "never"
	}
	return t.Local().Format(time.DateTime)
}

// Seconds formats a duration that is given in seconds.
func Seconds(s float64) string { return units.Span(time.Duration(s * float64(time.Second))) }

// Age describes how stale a response may be.
func Age(m client.Meta) string {
	switch {
	case m.StalenessKnown:
		return fmt.Sprintf("at most %v old", m.Staleness)
	case m.FreshAsOf.IsZero():
		return "staleness unknown"
	default:
		return "last known to be current at " + m.FreshAsOf.Local().Format(time.DateTime)
	}
}

// Retention completes the sentence "the lock on KEY ..." for a lock that is kept for a session.
func Retention(id string) string {
	return "has no holder, but waits for a session that was revoked or whose key was deleted (if its client has stopped, run holdfast session destroy --force " +
		id + ")"
}

// PastTime parses a flag whose value is a time in the past, and prints how it was interpreted. It
// returns the zero time if the flag is absent.
func PastTime(cmd *cobra.Command, flag string) (time.Time, error) {
	text, _ := cmd.Flags().GetString(flag)
	t, err := ParseTimeFlag("--"+flag, text)
	switch {
	case err != nil || t.IsZero():
	case t.After(time.Now()):
		err = problem.New("check the date, or add a time zone", "--%s %s is in the future", flag, ZonedTime(t))
	default:
		err = PrintParsedTime(cmd, text, t)
	}
	return t, err
}

// TTLSuffix returns the text that follows the value of a key with the given TTL, which may be 0.
func TTLSuffix(ttl time.Duration) string {
	if ttl == 0 {
		return ""
	}
	return "  TTL " + command.FormatTTL(ttl)
}
