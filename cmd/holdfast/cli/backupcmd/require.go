package backupcmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/backupcoverage"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

func newBackupRequire() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "require PREFIX",
		Short: "Make every write under a prefix wait for the backup",
		Long: `Make every write under a prefix wait until the backup, or other journals, have
it on disk. This gives unmodified Consul clients a synchronous backup. If the
wait times out, the client gets the error not_journaled, although the write is
committed. Only the settings that you specify are changed. "holdfast backup
status" lists the prefixes.`,
		Example: `  holdfast backup require terraform/
  holdfast backup require vault/ --journaled 1:offsite,backup
  holdfast backup require terraform/ --remove`,
		Args: cliutil.Args(1, 1),
	}

	fs := cmd.Flags()
	journaled := fs.String("journaled", command.BackupJournal, "journals that must have each write on disk: a,b for both, or 2:a,b,c for any two")
	wait := fs.Duration("wait", command.DefaultJournalWait, "maximum time that a write waits for the journals, up to 10s")
	remove := fs.Bool("remove", false, "let writes under the prefix respond without waiting")
	all := fs.Bool("all", false, "allow an empty prefix, which covers all keys")
	review.IgnoreAllow(cmd)

	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		ctx, prefix := cmd.Context(), args[0]
		switch {
		case (prefix == "") != *all:
			return problem.New(`give a prefix, or "" with --all`, "an empty prefix and --all are valid only together")
		case *remove && (fs.Changed("journaled") || fs.Changed("wait")):
			return problem.New("remove them", "--journaled and --wait do not apply with --remove")
		case *remove:
			if err := c.RemoveJournalRequirement(ctx, prefix); err != nil {
				return err
			}
			return conn.Line(cmd, command.JournalRequirement{Prefix: prefix}, "removed the requirement of %q", prefix)
		}

		b, err := c.Backup(ctx)
		if err != nil {
			return err
		}
		r := command.JournalRequirement{Prefix: prefix, Journaled: *journaled, Wait: wait.String()}
		for _, current := range b.Required {
			if current.Prefix == prefix {
				r = current
			}
		}
		cliutil.SetIfGiven(cmd, "journaled", &r.Journaled, *journaled)
		cliutil.SetIfGiven(cmd, "wait", &r.Wait, wait.String())

		if len(b.Unshared) > 0 {
			cliutil.Warner(cmd)(backupcoverage.DescribeUnshared(b.Unshared) + "; " + command.SharedAccessRemedy)
		}

		if err := cliutil.IfUnchanged(ctx, b.RequiredIndex, func(ctx context.Context) error { return c.SetJournalRequirement(ctx, r) }); err != nil {
			return err
		}

		if keys, _, err := c.Count(ctx, prefix); err == nil && keys == 0 {
			cmd.PrintErrf("note: %q has no keys yet\n", prefix)
		}
		return conn.Line(cmd, r, "writes under %q wait up to %s for %s", prefix, r.Wait, r.Journaled)
	})
}

// requirementRows returns the table of the prefixes that require journals.
func requirementRows(all []command.JournalRequirement) [][]string {
	rows := [][]string{{"WRITES UNDER", "WAIT FOR", "AT MOST"}}
	for _, r := range all {
		rows = append(rows, []string{fmt.Sprintf("%q", r.Prefix), r.Journaled, r.Wait})
	}
	return rows
}

// requiredProblem returns an error if too few journals are in sync for one of the requirements.
func requiredProblem(ctx context.Context, c *client.Client, required []command.JournalRequirement) error {
	if len(required) == 0 {
		return nil
	}
	journals, err := c.Journals(ctx)
	if err != nil {
		return err
	}
	journals = slices.DeleteFunc(journals, func(j command.Journal) bool { return j.State != command.JournalCaughtUp })
	if unmet := command.UnmetRequirements(required, journals); len(unmet) > 0 {
		return problem.New("see holdfast backup journals",
			"writes under %q may fail, because too few of the required journals (%s) are in sync", unmet[0].Prefix, unmet[0].Journaled)
	}
	return nil
}
