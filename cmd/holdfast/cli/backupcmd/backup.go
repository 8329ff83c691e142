// Package backupcmd implements holdfast backup, journal, journals and check. Package restorecmd builds on
// it to open journals and to write recovered keys.
package backupcmd

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// NewCommand returns the command "holdfast backup".
func NewCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backup",
		Short: "Manage the cluster's continuous backup and its journals",
		Long: `Manage the cluster's continuous backup. One learner, or a voter if there is no
learner, writes every change to the backup within seconds and runs a trial
restore each night. Another node takes over if it fails. To save a single
snapshot file instead, use "holdfast snapshot save".`,
		Example: `  holdfast backup set --to s3://backups/holdfast
  holdfast backup status`,
	}
	return cliutil.Group(cmd, newBackupSet(), newBackupStatus(), newBackupRequire(), newBackupOff(), newBackupAcknowledge(),
		newJournalCommand(), newJournalsCommand())
}

// reportLimit is the longest time that a backup writer needs to report to a new leader or to pick
// up new settings.
const reportLimit = 3 * time.Second

// awaitBackup polls the backup's status until done returns true or limit has passed, and returns
// the last status.
func awaitBackup(ctx context.Context, c *client.Client, limit time.Duration, done func(b *command.Backup, waited time.Duration) bool) (command.Backup, error) {
	for began := time.Now(); ; {
		b, err := c.Backup(ctx)
		stopped := b.Settings == nil && len(b.UnrecordedMoves) == 0
		if waited := time.Since(began); err != nil || waited >= limit || stopped || done(&b, waited) {
			return b, err
		}
		if !retry.Sleep(ctx, 200*time.Millisecond) {
			return b, context.Cause(ctx)
		}
	}
}

func newBackupStatus() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the backup's state and coverage",
		Long: `Show the backup's state, its last check, and which points in time can be
restored from history, the backup and each journal.

Exit status: 0 if the backup is up to date; 1 if it is failing or behind, its
check has failed, a required journal is not in sync, or a loss of coverage has
not been acknowledged; 2 if no node responds. Without a backup, the status is 1
unless a journal is in sync.`,
		Example: `  holdfast backup status`,
	}
	strict := cmd.Flags().Bool("strict", false, "fail if no backup is configured, even if a journal is in sync")
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		b, err := awaitBackup(cmd.Context(), c, reportLimit, func(b *command.Backup, _ time.Duration) bool { return b.Journal != nil || b.Settings == nil })
		if err != nil {
			return err
		}
		if err := cmp.Or(printBackup(cmd, conn, &b), backupProblem(&b), requiredProblem(cmd.Context(), c, b.Required)); err != nil || b.Settings != nil {
			return err
		}
		journals, _ := c.Journals(cmd.Context()) // a journal that cannot be listed does not count
		if !*strict && slices.ContainsFunc(journals, func(j command.Journal) bool { return j.State == command.JournalCaughtUp }) {
			return nil
		}
		return problem.New("start one with holdfast backup set --to LOCATION", "the cluster has no backup")
	})
}

func newBackupSet() *cobra.Command {
	var (
		given command.BackupSettings
		wait  time.Duration
	)
	cmd := &cobra.Command{
		Use:   "set",
		Short: "Start the backup or change its settings",
		Long: `Start the backup or change its settings, and wait for a trial restore. Only the
settings that you specify are changed. After a failed check, run the command
without flags to check again.

A location belongs to one writer of one cluster. Taking over a journal's
location or turning off encryption requires --allow weaken-backup. A shorter
--keep deletes the older files at once.

Exit status: 0 if the backup is up to date, 1 if the settings were rejected or
the backup has a problem, 2 if no node responds. With --wait 0, status 0 only
means that the settings are stored.`,
		Example: `  holdfast backup set --to 's3://backups/holdfast?region=eu-west-1' --keep 30d`,
	}
	cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		ctx := cmd.Context()
		b, err := c.Backup(ctx)
		if err != nil {
			return err
		}

		s := mergeBackupSettings(cmd, b.Settings, &given)
		if s.To == "" {
			return problem.New("specify "+LocationHelp, "--to is missing")
		}
		keep, _ := units.ParseSpan(given.Keep) // the node rejects invalid durations
		baseEvery, _ := units.ParseSpan(s.BaseEvery)
		if err := checkRetention(keep, cmp.Or(baseEvery, journal.DefaultBaseEvery)); err != nil {
			return err
		}
		if err := storeBackup(cmd, c, s, b.ModifyIndex); err != nil {
			return err
		}

		before := b
		if b, err = awaitBackup(ctx, c, wait, func(b *command.Backup, waited time.Duration) bool {
			if b.Journal != nil && b.Journal.Problem != "" {
				// Do not trust the problem until reportLimit has passed, because the writer may
				// still be using the previous settings.
				return waited > reportLimit
			}
			upToDate := b.Journal != nil && b.Journal.State == command.JournalCaughtUp
			return b.Check != nil && upToDate && (len(b.UnrecordedMoves) == 0 || waited > reportLimit)
		}); err != nil {
			return err
		}
		explainBackupChange(cmd, &before, &b)

		if err := printBackup(cmd, conn, &b); err != nil || wait == 0 {
			return err
		}
		if err := backupProblem(&b); err != nil || b.Settings == nil || b.Check != nil {
			return err
		}

		// The writer's last report may be about the previous settings.
		const later = "run holdfast backup status later, or repeat the command with a longer --wait"
		if b.Node == "" || b.Journal.SilentSeconds > reportLimit.Seconds() {
			return problem.New(later, "the settings are stored, but no node has confirmed that it writes the backup with them")
		}
		cliutil.Warner(cmd)("the backup has not been checked with these settings yet; " + later)
		return nil
	})

	flags := cmd.Flags()
	flags.StringVar(&given.To, "to", "", "location of the backup: "+LocationHelp+"; the nodes must be able to reach it")
	flags.StringVar(&given.Keep, "keep", "", "retention period for point-in-time recovery (default 30d)")
	flags.StringVar(&given.BaseEvery, "base-every", "", "interval between base snapshots (default 24h)")
	flags.StringVar(&given.CheckAt, "check-at", "", "time of the nightly trial restore, in UTC (default 03:00)")
	flags.StringSliceVar(&given.Recipients, "recipient", nil, "public age keys to encrypt the backup for")
	flags.StringVar(&given.IdentityFile, "identity-file", "", "path on the nodes of the secret age key, used for trial restores and undo")
	review.AddFlags(cmd)
	cliutil.AddAllowClearing(cmd)
	flags.DurationVar(&wait, "wait", 20*time.Second, "how long to wait for the first trial restore")
	return cmd
}

// storeBackup confirms the effects of the settings, and stores them if the current ones are still at index.
func storeBackup(cmd *cobra.Command, c *client.Client, s *command.BackupSettings, index uint64) error {
	set := func(ctx context.Context) error { return c.SetBackup(ctx, s) }
	plan, err := client.DryRun(cmd.Context(), set)
	if err != nil {
		return err
	}
	if fs := cmd.Flags(); len(s.Recipients) == 0 && (fs.Changed("recipient") || (fs.Changed("identity-file") && s.IdentityFile != "")) {
		plan.Add(command.Effect{Kind: command.EffectWeakenBackup, Summary: "the backup is not encrypted, because it has no --recipient"})
	}
	ctx, err := review.Confirm(cmd, plan, "")
	if err != nil {
		return err
	}
	s.Override = review.Allowed(cmd).Has(command.EffectWeakenBackup) // The writer may find a conflict that the node could not see.
	return cliutil.IfUnchanged(ctx, index, set)
}

// mergeBackupSettings returns the current settings, which may be nil, overlaid with the settings on
// the command line.
func mergeBackupSettings(cmd *cobra.Command, current, given *command.BackupSettings) *command.BackupSettings {
	s := *cmp.Or(current, &command.BackupSettings{})
	s.To = cmp.Or(given.To, s.To)
	s.BaseEvery = cmp.Or(given.BaseEvery, s.BaseEvery)
	s.Keep = cmp.Or(given.Keep, s.Keep)
	s.CheckAt = cmp.Or(given.CheckAt, s.CheckAt)
	cliutil.SetIfGiven(cmd, "recipient", &s.Recipients, given.Recipients)
	cliutil.SetIfGiven(cmd, "identity-file", &s.IdentityFile, given.IdentityFile)
	s.Override = false
	return &s
}

func newBackupOff() *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:     "off",
		Short:   "Stop the backup and keep its files",
		Example: `  holdfast backup off`,
	}
	cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		ctx := cmd.Context()
		before, unread := c.Backup(ctx) // without a prompt, a failed read does not stop the command
		var action string
		if cliutil.MustConfirm(cmd, yes) {
			if unread != nil {
				return unread
			} else if before.Settings != nil {
				action = cliutil.Printable("stop the backup to " + before.Settings.To)
			}
		}

		stop := func(ctx context.Context) error { return c.SetBackup(ctx, nil) }
		err := review.Run(cmd, action, func(ctx context.Context) error {
			if unread != nil {
				return stop(ctx)
			}
			return cliutil.IfUnchanged(ctx, before.ModifyIndex, stop)
		})
		if err != nil {
			return err
		}

		b, err := awaitBackup(ctx, c, reportLimit, func(b *command.Backup, _ time.Duration) bool { return b.Settings != nil })
		if err != nil {
			return err
		}
		if before.Settings != nil && b.Settings == nil {
			defer warnOfUnrecordedMoves(cmd, &b)
			return conn.Line(cmd, &b, "stopped the backup; its files remain in %s", before.Settings.To)
		}
		return printBackup(cmd, conn, &b)
	})

	cmd.Flags().BoolVar(&yes, "yes", false, cliutil.YesHelp)
	review.AddFlags(cmd)
	return cmd
}

func newBackupAcknowledge() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "acknowledge [NAME]",
		Short: "Clear the alert for lost backup coverage",
		Long: `When history, the backup or a journal loses points in time before their
retention ends, the cluster raises an alert that stays until you acknowledge it.
NAME is "history", "backup" or the name of a journal. Without NAME, all losses
are acknowledged. The command lists the losses that it acknowledges.

It also clears the warning of "holdfast doctor" about writes that only the
backup or a journal has after a disk revert or a site promotion, and ends the
attempts to record a move of the backup at a location that is gone.`,
		Example: `  holdfast backup acknowledge
  holdfast backup acknowledge history`,
		Args: cliutil.Args(0, 1),
	}
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		if len(args) > 0 && args[0] == "" {
			return problem.New("omit it to acknowledge all losses", "NAME is empty")
		}
		name := append(args, "")[0]
		before, _ := c.Backup(cmd.Context()) // only for the note
		losses, err := c.AcknowledgeLosses(cmd.Context(), name)
		if err != nil {
			return err
		}
		if name == "" || name == command.BackupJournal {
			for _, location := range before.UnrecordedMoves {
				cmd.PrintErrf(
					"note: the cluster no longer tries to record that the backup has left %q; do not take that location for complete\n", location)
			}
		}
		if len(losses) == 0 {
			return conn.Line(cmd, losses, "there are no losses to acknowledge")
		}
		return conn.Table(cmd, losses, lossRows("ACKNOWLEDGED", losses))
	})
}
