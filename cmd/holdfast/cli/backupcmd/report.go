package backupcmd

import (
	"bufio"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/backupcoverage"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// backupProblem returns an error if the backup needs the operator's attention. It returns nil if no
// backup is configured, or if the backup is healthy and known to be up to date. An unacknowledged
// loss of restorable points in time is an error in either case.
func backupProblem(b *command.Backup) error {
	const retries = "the cluster keeps trying with these settings"
	switch j := b.Journal; {
	case len(b.Losses) > 0:
		lost := b.Losses[0].Describe()
		if more := len(b.Losses) - 1; more > 0 {
			lost += fmt.Sprintf(", and %d more", more)
		}
		return problem.New("find the cause and save a snapshot, then run holdfast backup acknowledge",
			"some points in time can no longer be restored: %s", lost)
	case b.Settings == nil:
		return nil
	case j != nil && j.Problem != "":
		return problem.New(retries, "the backup has a problem: %s", j.Problem)
	case b.Check != nil && b.Check.Problem != "":
		return problem.New("fix the cause, then run holdfast backup set to check again", "the backup failed its check: %s", b.Check.Problem)
	case j == nil || j.State == command.JournalSilent:
		return problem.New(retries+"; see the nodes' logs", "no node is reporting progress on the backup")
	case j.Lag < 0:
		return problem.New(retries+"; a large first snapshot takes time, so run holdfast backup status later",
			"the current state has not been written to %s yet", b.Settings.To)
	case j.State != command.JournalCaughtUp:
		return problem.New(retries, "the backup is behind by %s (%s)", units.Plural(uint64(j.Lag), "revision"), display.Seconds(j.LagSeconds))
	case len(b.Unshared) > 0:
		return problem.New(command.SharedAccessRemedy, "%s", backupcoverage.DescribeUnshared(b.Unshared))
	}
	return nil
}

// keepsUnencrypted reports whether the last check of an encrypted backup has found unencrypted files.
func keepsUnencrypted(b *command.Backup) bool {
	return b.Check != nil && !b.Check.UnencryptedUntil.IsZero()
}

// explainBackupChange reports the effects of backup set that the new status does not show.
func explainBackupChange(cmd *cobra.Command, before, after *command.Backup) {
	switch was, is := before.Settings, after.Settings; {
	case was == nil || is == nil:
	case before.Check != nil && after.Check != nil && before.Check.Time.Equal(after.Check.Time):
		cmd.PrintErrln("note: the settings are unchanged, so no new check has run; to check the files now, run holdfast backup journal verify LOCATION")
	case len(is.Recipients) == 0 || (len(was.Recipients) > 0 && !keepsUnencrypted(before)) || keepsUnencrypted(after):
	case was.To != is.To:
		cliutil.Warnf(cmd, "the unencrypted files in %s no longer expire; delete them once you do not need their points in time", was.To)
	case after.Check == nil:
		cliutil.Warnf(cmd, "the backup keeps its unencrypted files for the retention period of %s; %s", is.Keep, command.UnencryptedRemedy)
	}
}

func warnOfUnrecordedMoves(cmd *cobra.Command, b *command.Backup) {
	for _, location := range b.UnrecordedMoves {
		cliutil.Warner(cmd)(backupcoverage.DescribeUnrecordedMove(location) + "; " + command.UnrecordedMoveRemedy)
	}
}

func printBackup(cmd *cobra.Command, conn *cliutil.Conn, b *command.Backup) error {
	defer warnOfUnrecordedMoves(cmd, b)
	if keepsUnencrypted(b) {
		defer cliutil.Warner(cmd)(command.DescribeUnencrypted(b.Check.UnencryptedUntil) + "; " + command.UnencryptedRemedy)
	}
	if b.Check != nil && b.Check.LacksKey {
		defer cliutil.Warner(cmd)(command.LacksBackupKey + "; " + command.LacksBackupKeyRemedy)
	}
	if conn.JSON {
		return conn.Table(cmd, b, nil)
	}
	w := bufio.NewWriter(cmd.OutOrStdout()) // keeps the first write error for Flush
	if b.Settings == nil {
		fmt.Fprintln(w, "no backup is configured; start one with holdfast backup set --to LOCATION")
	} else {
		_ = cliutil.Table(w, backupRows(b))
	}
	if len(b.Required) > 0 {
		fmt.Fprintln(w)
		_ = cliutil.Table(w, requirementRows(b.Required))
	}
	if len(b.Coverage) > 0 {
		rows := [][]string{{"RESTORABLE FROM", "SINCE", "UNTIL", "REVISIONS"}}
		for i := range b.Coverage {
			rows = append(rows, intervalRow(&b.Coverage[i]))
		}
		fmt.Fprintln(w)
		_ = display.FitTable(w, rows, 0, display.TerminalWidth(w))
	}
	if len(b.Losses) > 0 {
		fmt.Fprintln(w)
		_ = cliutil.Table(w, lossRows("LOST FROM", b.Losses))
	}
	return w.Flush()
}

func intervalRow(i *command.Interval) []string {
	return []string{i.Label(), display.ZonedTime(i.First.Time), display.ZonedTime(i.Until), fmt.Sprintf("%d to %d", i.First.Revision, i.Last.Revision)}
}

func lossRows(heading string, losses []command.Loss) [][]string {
	rows := [][]string{{heading, "SINCE", "UNTIL", "REVISIONS", "NOTICED"}}
	for i := range losses {
		rows = append(rows, append(intervalRow(&losses[i].Interval), display.ZonedTime(losses[i].Noticed)))
	}
	return rows
}

func backupRows(b *command.Backup) [][]string {
	s := b.Settings
	writer, state, encrypted, check := "no node", "starting", "no", "none yet"
	size := "unknown"
	if b.Node != "" {
		writer = b.Node + " at " + b.Site
	}
	if j := b.Journal; j != nil && j.Lag >= 0 {
		state, size = fmt.Sprintf("%s at revision %d", display.State(j.State), j.Durable.Revision), units.Bytes(j.Bytes)
		if j.Lag > 0 {
			state += fmt.Sprintf(", with %s (%s) still to write", units.Plural(uint64(j.Lag), "revision"), display.Seconds(j.LagSeconds))
		}
	} else if j != nil {
		state = display.State(j.State)
	}
	if len(s.Recipients) > 0 {
		encrypted = "for " + units.Plural(len(s.Recipients), "key")
	}
	if keepsUnencrypted(b) {
		encrypted += ", except for older files"
	}
	switch c := b.Check; {
	case c == nil:
	case c.Problem != "":
		check = display.Time(c.Time) + ": failed"
	case c.Restored:
		check = fmt.Sprintf("%s: restored %s at revision %d, which match the cluster", display.Time(c.Time), units.Plural(c.Keys, "key"), c.Revision)
	default:
		check = display.Time(c.Time) + ": checksums are valid; no trial restore, because --identity-file is not set"
	}
	return [][]string{
		{"Location", s.To}, {"Retention", fmt.Sprintf("%s, with a base snapshot every %s", s.Keep, s.BaseEvery)}, {"Encrypted", encrypted},
		{"Written by", writer}, {"State", state}, {"Size", size}, {"Checked", "daily at " + s.CheckAt + " UTC"}, {"Last check", check},
	}
}
