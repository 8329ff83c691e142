package main

import (
	"cmp"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/units"
)

func newBackup() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backup",
		Short: "Have the cluster keep a journal of itself",
		Long: `One learner, or without any a voter, writes every change to the backup within seconds,
and restores it on trial each night. Another takes over when it is gone. For a single
archive in a file see holdfast snapshot save.`,
	}
	cmd.AddCommand(newBackupSet(),
		backupCommand("status", "Show where the backup is, how far, and its last check", nil),
		backupCommand("off", "End the backup; its files stay", func(cmd *cobra.Command, c *client.Client) error { return c.SetBackup(cmd.Context(), nil) }))
	group(cmd)
	return cmd
}

// backupCommand makes a change, unless that is nil, and shows how the backup stands then.
func backupCommand(use, short string, change func(*cobra.Command, *client.Client) error) *cobra.Command {
	var conn connectFlags
	cmd := &cobra.Command{
		Use: use, Short: short, Args: exactArgs(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := conn.open()
			if err == nil && change != nil {
				err = change(cmd, c)
			}
			if err != nil {
				return err
			}
			b, err := c.Backup(cmd.Context())
			if err != nil {
				return err
			}
			if b.Settings == nil {
				return conn.line(cmd, b, "no backup: holdfast backup set --to PLACE begins one")
			}
			if err := conn.table(cmd, b, backupRows(&b)); err != nil {
				return err
			}
			if problem := backupProblem(&b); problem != "" {
				return refuse("the cluster goes on trying with these settings", "the backup has a problem: %s", problem)
			}
			return nil
		},
	}
	conn.add(cmd)
	return cmd
}

func backupProblem(b *command.Backup) string {
	return cmp.Or(cmp.Or(b.Journal, &command.Journal{}).Problem, cmp.Or(b.Check, &command.BackupCheck{}).Problem)
}

func newBackupSet() *cobra.Command {
	var (
		given command.BackupSettings
		wait  time.Duration
	)
	cmd := backupCommand("set", "Begin the backup, or change the settings that are given", func(cmd *cobra.Command, c *client.Client) error {
		ctx := cmd.Context()
		b, err := c.Backup(ctx)
		if err != nil {
			return err
		}
		s := cmp.Or(b.Settings, &command.BackupSettings{})
		s.To, s.BaseEvery, s.Keep, s.CheckAt = cmp.Or(given.To, s.To), cmp.Or(given.BaseEvery, s.BaseEvery), cmp.Or(given.Keep, s.Keep), cmp.Or(given.CheckAt, s.CheckAt)
		if cmd.Flags().Changed("recipient") {
			s.Recipients = given.Recipients
		}
		if cmd.Flags().Changed("identity-file") {
			s.IdentityFile = given.IdentityFile
		}
		if s.To == "" {
			return refuse("give "+placeHelp, "--to is missing")
		}
		err = c.SetBackup(ctx, s)
		for end := time.Now().Add(wait); err == nil && time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
			if b, err = c.Backup(ctx); b.Check != nil || backupProblem(&b) != "" {
				break
			}
		}
		return err
	})
	flags := cmd.Flags()
	flags.StringVar(&given.To, "to", "", placeHelp+", as the nodes reach it")
	flags.StringVar(&given.Keep, "keep", "", "keep every moment for so long (default 30d)")
	flags.StringVar(&given.BaseEvery, "base-every", "", "time between archives of everything (default 24h)")
	flags.StringVar(&given.CheckAt, "check-at", "", "time of the nightly trial restore, in UTC (default 03:00)")
	flags.StringSliceVar(&given.Recipients, "recipient", nil, "encrypt for these public age keys")
	flags.StringVar(&given.IdentityFile, "identity-file", "", "file on the nodes' hosts with a secret key, for the trial restore and for undo")
	flags.DurationVar(&wait, "wait", 20*time.Second, "how long to wait for the first trial restore")
	return cmd
}

func backupRows(b *command.Backup) [][]string {
	s := b.Settings
	writer, state, encrypted, check := "nobody at present", "beginning", "no", "none yet"
	if b.Node != "" {
		writer = b.Node + " at " + b.Site
	}
	if j := b.Journal; j != nil && j.Lag >= 0 {
		state = fmt.Sprintf("%s at revision %d, lag %s; %s back to %s", j.State, j.Durable.Revision, journalLag(j), units.Bytes(j.Bytes), moment(j.Oldest))
	} else if j != nil {
		state = j.State
	}
	if len(s.Recipients) > 0 {
		encrypted = "for " + units.Plural(len(s.Recipients), "key")
	}
	switch c := b.Check; {
	case c == nil:
	case c.Problem != "":
		check = moment(c.Time) + ": failed"
	case c.Restored:
		check = fmt.Sprintf("%s: restored %s of revision %d, equal to the cluster's", moment(c.Time), units.Plural(c.Keys, "key"), c.Revision)
	default:
		check = moment(c.Time) + ": checksums are right; not restored, for want of --identity-file"
	}
	return [][]string{
		{"Place", s.To}, {"Keeps", fmt.Sprintf("every moment of %s, with a base every %s", s.Keep, s.BaseEvery)}, {"Encrypted", encrypted},
		{"Written by", writer}, {"State", state}, {"Checked", "daily at " + s.CheckAt + " UTC"}, {"Last check", check},
	}
}
