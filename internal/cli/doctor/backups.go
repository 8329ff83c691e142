package doctor

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// maxCheckAge is the longest expected time between trial restores. It allows the nightly run two
// hours.
const maxCheckAge = 26 * time.Hour

// Backups is the leader's view of the backup and the journals. It omits locations and problem
// texts, which may contain key names.
type Backups struct {
	// Unexamined is the reason why the information could not be fetched.
	Unexamined string `json:",omitempty"`
	denied     bool   // the token lacks permission
	// Set reports whether the cluster's own backup is configured. Checked, Failed and Restored
	// describe its last trial restore.
	Set              bool
	Checked          time.Time
	Failed, Restored bool
	// UnencryptedUntil and LacksKey are as in command.BackupCheck.
	UnencryptedUntil time.Time `json:",omitzero"`
	LacksKey         bool      `json:",omitempty"`
	// Journals maps the name of each journal to its state.
	Journals map[string]string
	// Outdated names the journals whose writers run an older release than the members.
	Outdated []string `json:",omitempty"`
	// Unmet is the number of prefixes that require a journal which does not exist.
	Unmet int `json:",omitempty"`
	// Stalled is the number of other prefixes whose required journals are not in sync.
	Stalled int `json:",omitempty"`
	// Coverage lists the intervals that can be restored. Losses lists the intervals that no longer
	// can be, and that no operator has acknowledged.
	Coverage command.Coverage `json:",omitempty"`
	Losses   []command.Loss   `json:",omitempty"`
	// Unrecovered is as in command.Backup.
	Unrecovered []command.Loss `json:",omitempty"`
	// Unshared is as in command.Backup.
	Unshared []string `json:",omitempty"`
	// UnrecordedMoves is the length of command.Backup.UnrecordedMoves.
	UnrecordedMoves int `json:",omitempty"`
}

func (b *Backups) fetch(ctx context.Context, c *client.Client) error {
	backup, err := c.Backup(ctx)
	if err != nil {
		return err
	}
	b.Set, b.Journals = backup.Settings != nil, map[string]string{}
	b.Coverage, b.Losses, b.Unrecovered = backup.Coverage, backup.Losses, backup.Unrecovered
	b.UnrecordedMoves, b.Unshared = len(backup.UnrecordedMoves), backup.Unshared
	if check := backup.Check; check != nil {
		b.Checked, b.Failed, b.Restored = check.Time, check.Problem != "", check.Restored
		b.UnencryptedUntil, b.LacksKey = check.UnencryptedUntil, check.LacksKey
	}
	journals, err := c.Journals(ctx)
	if err == nil {
		b.Unmet = len(command.UnmetRequirements(backup.Required, journals))
		inSync := slices.DeleteFunc(slices.Clone(journals), func(j command.Journal) bool { return j.State != "level" })
		b.Stalled = len(command.UnmetRequirements(backup.Required, inSync)) - b.Unmet
	}
	for _, j := range journals {
		b.Journals[j.Name] = j.State
		if j.Outdated {
			b.Outdated = append(b.Outdated, j.Name)
		}
	}
	return err
}

// waitFirst starts the remedy for a finding that is normal just after a restart or an election.
const waitFirst = "run doctor again in a minute; if this persists, "

// diagnoseJournal reports a journal that is not caught up.
func diagnoseJournal(r reporter, name, state string) {
	subject, details := "journal "+name, "holdfast backup journals"
	if name == command.BackupJournal {
		subject, details = "the backup", "holdfast backup status"
	}
	switch state {
	case "level":
	case "behind", "silent":
		r.add(Warning, "backups", waitFirst+"run "+details, "%s is %s", subject, state)
	default:
		r.add(Warning, "backups", "fix the problem that "+details+" shows", "%s is %s", subject, state)
	}
}

// addBackupProblem reports the part of a node's problem that concerns the backup, and returns the rest.
func (r reporter) addBackupProblem(problem string) string {
	for text, remedy := range map[string]string{
		command.BackupNotResumed: "run holdfast backup set --to NEW_LOCATION, and set initial-backup to it on each voter; to run without a backup, remove the initial-backup settings and restart the voters",
		command.BackupOnDataDisk: "check that the backup's volume is mounted, and run holdfast backup set --to LOCATION with a new location on other storage",
	} {
		if rest, ok := strings.CutSuffix(problem, text); ok {
			r.add(Warning, "backups", remedy, "%s", text)
			return strings.TrimSuffix(rest, "; ")
		}
	}
	return problem
}

func (b Backups) diagnose(r reporter) {
	const status = "fix the problem that holdfast backup status shows"
	for i := range b.Losses {
		r.add(Critical, "backups", "find the cause and save a snapshot, then run holdfast backup acknowledge", "lost backup coverage: %s", b.Losses[i].Describe())
	}
	if len(b.Unshared) > 0 {
		r.add(Critical, "backups", command.UnsharedRemedy, "%s", command.DescribeUnshared(b.Unshared))
	}
	if b.UnrecordedMoves > 0 {
		r.add(Warning, "backups", command.UnrecordedMoveRemedy, "%s", command.DescribeUnrecordedMove("an earlier location, which holdfast backup status names,"))
	}
	for i := range b.Unrecovered {
		l := &b.Unrecovered[i]
		remedy := fmt.Sprintf("run holdfast backup journal recover LOCATION --timeline %d, and repeat the changes of settings that it names; to dismiss the rest, run holdfast backup acknowledge %s", l.Timeline, l.Name)
		if slices.ContainsFunc(b.Coverage, func(h command.Interval) bool {
			return h.Source == command.SourceHistory && h.First.Time.After(l.Noticed)
		}) {
			remedy = fmt.Sprintf("if you have restored that timeline or do not need its writes, run holdfast backup acknowledge %s; otherwise, because history no longer reaches back to the loss, "+
				"find the last revision that the cluster kept with holdfast backup journal print, and run holdfast backup journal recover LOCATION --timeline %d --after-rev REVISION", l.Name, l.Timeline)
		}
		if l.Location != "" {
			remedy = fmt.Sprintf("the backup had been moved, so recover its earlier location first, then run holdfast backup journal recover %q --timeline %d --after-rev %d and holdfast backup acknowledge %s",
				l.Location, l.Timeline, l.First.Revision, l.Name)
		}
		r.add(Warning, "backups", remedy, "%s has writes up to revision %d that the cluster lost in a rollback or a site promotion; "+
			"settings such as journal requirements and revocations may be among them", l.Label(), l.Last.Revision)
	}
	if !b.UnencryptedUntil.IsZero() {
		r.add(Warning, "backups", command.UnencryptedRemedy, "%s", command.DescribeUnencrypted(b.UnencryptedUntil))
	}
	if b.LacksKey {
		r.add(Warning, "backups", command.LacksBackupKeyRemedy, "%s", command.LacksBackupKey)
	}
	if b.Unmet > 0 {
		r.add(Critical, "backups", command.MissingJournalRemedy, "a required backup or journal does not exist, so writes fail under %d of the prefixes in holdfast backup status", b.Unmet)
	}
	if b.Stalled > 0 {
		r.add(Critical, "backups", "see holdfast backup journals and the log of the writer", "a required backup or journal is not in sync, so writes may fail under %d of the prefixes in holdfast backup status", b.Stalled)
	}
	for _, name := range slices.Sorted(maps.Keys(b.Journals)) {
		diagnoseJournal(r, name, b.Journals[name])
	}
	for _, name := range b.Outdated {
		r.add(Warning, "backups", "upgrade that writer, and restore its files only with the new release", "the writer of journal %s runs an older release than the cluster", name)
	}
	switch {
	case b.Unexamined != "":
		r.add(Note, "backups", unexaminedRemedy(b.denied), "cannot check the backups: %s", b.Unexamined)
	case !b.Set && len(b.Journals) == 0:
		r.add(Note, "backups", "run holdfast backup set --to LOCATION, unless you save snapshot files regularly", "no backup or journal is configured")
	case !b.Set:
	case b.Failed:
		r.add(Critical, "backups", status, "the backup's trial restore has failed")
	case b.Checked.IsZero():
		r.add(Warning, "backups", waitFirst+"run holdfast backup status",
			"the backup's writer has not reported a check since it started or the leader changed")
	case time.Since(b.Checked) > maxCheckAge:
		r.add(Warning, "backups", status, "the backup has not been checked for %s", units.Span(time.Since(b.Checked)))
	case !b.Restored:
		r.add(Note, "backups", "run holdfast backup set --identity-file FILE to enable trial restores", "the cluster has no key to decrypt the backup, so it verifies only the checksums")
	}
}
