package backup

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/backupcoverage"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

const (
	// settleTime is how long a journal's writer gets to report after an election or a restart.
	settleTime = 30 * time.Second
	// maxCheckAge is the longest expected time between trial restores. It allows the nightly run two hours.
	maxCheckAge = 26 * time.Hour
	// firstCheckTime is how long the first trial restore may take after an election or a change of the settings.
	firstCheckTime = 15 * time.Minute
)

// Overview is the leader's view of the backup and the journals.
type Overview struct {
	command.Backup
	Journals []command.Journal
	Now      time.Time
	// Leading is the time since the election.
	Leading time.Duration
}

// Conditions returns the conditions of the backup and the journals.
func (b *Overview) Conditions() []command.Condition {
	var l condition.List
	b.addJournals(&l)
	b.addLosses(&l)
	backup := condition.Named(command.BackupJournal)
	if len(b.Unshared) > 0 {
		l.Add(condition.BackupUnshared, backup, "%s", backupcoverage.DescribeUnshared(b.Unshared))
	}
	l.AddFor(b.UnrecordedMoves, condition.BackupMoveUnrecorded, backup, backupcoverage.DescribeUnrecordedMove("%s"))
	c := b.Check
	if c == nil {
		if b.Settings != nil && b.expectedFor(command.BackupJournal) > firstCheckTime {
			l.Add(condition.BackupNotChecked, backup, "the backup's writer has not reported a check since it started or the leader changed")
		}
		return l
	}
	// A writer's error also fails the trial restore, and is the better cause. A mere lag explains nothing.
	failing := slices.ContainsFunc(b.Journals, func(j command.Journal) bool { return j.Name == backup.Name && j.Problem != "" && b.trouble(j) != "" })
	if c.Problem != "" && !failing {
		l.Add(condition.BackupCheckFailed, backup, "%s", c.Problem)
	} else if age := b.Now.Sub(c.Time); age > maxCheckAge {
		l.Add(condition.BackupNotChecked, backup, "the backup has not been checked for %s", units.Span(age))
	}
	if !c.UnencryptedUntil.IsZero() {
		l.Add(condition.BackupUnencrypted, backup, "%s", command.DescribeUnencrypted(c.UnencryptedUntil))
	}
	if c.LacksKey {
		l.Add(condition.BackupKeyMissing, backup, "")
	}
	return l
}

// expectedFor returns the time for which this leader has expected the reports of a journal.
func (b *Overview) expectedFor(journal string) time.Duration {
	if journal == command.BackupJournal && b.Settings != nil && !b.Settings.Updated.After(b.Now) {
		return min(b.Leading, b.Now.Sub(b.Settings.Updated))
	}
	return b.Leading
}

// trouble says why j does not work. It returns "" if it works, or may only be starting.
func (b *Overview) trouble(j command.Journal) string {
	name, expected, silent := "journal "+j.Name, b.expectedFor(j.Name), time.Duration(j.SilentSeconds)*time.Second
	if j.Name == command.BackupJournal {
		name = "the backup"
	}
	// The first reports to a new leader may still carry the error that the election has caused.
	elected := b.Leading < settleTime && expected == b.Leading
	switch {
	case j.Problem != "" && (!elected || j.Lag < 0):
		return name + " is failing: " + j.Problem
	case expected < settleTime, j.Resuming:
	case j.State == command.JournalSilent && silent >= settleTime:
		return fmt.Sprintf("%s is silent: its writer has not reported for %s", name, units.Span(min(silent, expected)))
	case j.State == command.JournalBehind && j.Lag < 0:
		return name + " is behind: its writer has not reported a complete snapshot file yet"
	case j.State == command.JournalBehind:
		return fmt.Sprintf("%s is behind by %s", name, units.Span(time.Duration(j.LagSeconds)*time.Second))
	}
	return ""
}

func (b *Overview) addJournals(l *condition.List) {
	missing := command.UnmetRequirements(b.Required, b.Journals)
	working := slices.DeleteFunc(slices.Clone(b.Journals), func(j command.Journal) bool { return b.trouble(j) != "" })
	var needed []string
	for _, r := range command.UnmetRequirements(b.Required, working) {
		if slices.Contains(missing, r) {
			l.Add(condition.RequiredJournalMissing, condition.OfPrefix(r.Prefix), "the prefix requires %s", r.Journaled)
		}
		names, _ := command.ParseJournaled(r.Journaled)
		needed = append(needed, names...)
	}
	for _, j := range b.Journals {
		if cause := b.trouble(j); cause != "" && slices.Contains(needed, j.Name) {
			l.Add(condition.RequiredJournalFailing, condition.Named(j.Name), "%s", cause)
		} else if cause != "" {
			l.Add(condition.JournalFailing, condition.Named(j.Name), "%s", cause)
		}
		if j.Outdated {
			l.Add(condition.JournalWriterOutdated, condition.Named(j.Name), "")
		}
	}
}

func (b *Overview) addLosses(l *condition.List) {
	lost := map[string]command.Coverage{}
	for _, loss := range b.Losses {
		name := cmp.Or(loss.Name, loss.Source)
		lost[name] = append(lost[name], loss.Interval)
	}
	for name, intervals := range lost {
		l.Add(condition.CoverageLost, condition.Named(name), "lost backup coverage: %s", intervals.Describe())
	}
	for _, loss := range b.Unrecovered {
		l.Add(condition.WritesUnrecovered, condition.Named(loss.Label()), "it has writes up to revision %d; %s", loss.Last.Revision, b.howToRecover(loss))
	}
}

func (b *Overview) howToRecover(loss command.Loss) string {
	const run = "run holdfast backup journal recover"
	if loss.Location != "" {
		return fmt.Sprintf("the backup had been moved, so recover its earlier location first, then %s %q --timeline %d --after-rev %d",
			run, loss.Location, loss.Timeline, loss.First.Revision)
	}
	how := fmt.Sprintf("%s LOCATION --timeline %d", run, loss.Timeline)
	for _, h := range b.Coverage {
		if h.Source == command.SourceHistory && h.First.Time.After(loss.Noticed) {
			return "history no longer reaches back to the loss, so unless you have restored that timeline, find the last revision that the cluster kept with holdfast backup journal print, and " +
				how + " --after-rev REVISION"
		}
	}
	return how
}
