// Package restorecmd implements holdfast restore, undo and snapshot.
package restorecmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/backupcmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/recovery/lost"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// NewCommand returns the command "holdfast restore".
func NewCommand() *cobra.Command {
	var (
		f           undoFlags
		prefix, key string
	)
	cmd := &cobra.Command{
		Use:   "restore --from LOCATION",
		Short: "Restore a cluster or key prefix to a point in time",
		Long: `Restore a new or running cluster from a backup, a journal or a snapshot file.
Without --at or --rev, the newest state in it is restored. A time that it does
not cover, or that fits two of its timelines, is rejected with the choices
listed.

A full restore replaces all keys, ACL tokens, policies, roles and settings in
one step, and discards the cluster's history. Sessions and the keys that they
hold stay as they are. --dry-run lists every change.

With --prefix, only the keys under it are restored, by ordinary transactions,
and locked keys are kept. --key does the same for exactly one key. To keep what
others have written since, use holdfast undo.

With --data-dir, the command makes a separate cluster without contacting any
node. It writes the data directory of the first voter of a new cluster, and
prints the commands that start it. Run it on one host only: the other nodes join
with empty data directories. To replace a lost home site so that its learners
and edges follow, use holdfast recover.`,
		Example: `  holdfast restore --from s3://backups/prod --at '2026-03-01 14:05' --dry-run
  holdfast restore --from /srv/journal --prefix app/ --rev 1200
  holdfast restore --from /srv/journal --data-dir /var/lib/holdfast --node n1 --site home`,
		Args: func(cmd *cobra.Command, args []string) error {
			return cmp.Or(cliutil.Args(0, 0)(cmd, args), checkApplicable(cmd))
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			if f.files.Location == "" {
				return problem.New("specify "+backupcmd.LocationHelp, "--from is missing")
			}
			if f.target.Dir != "" {
				return f.restoreDir(cmd)
			}

			var folder *string
			if cmd.Flags().Changed("prefix") {
				folder = &prefix
			}
			if folder != nil && prefix == "" {
				return problem.New("omit it to restore everything", "--prefix is empty")
			}
			if key != "" {
				if others := cliutil.GivenFlags(cmd, "prefix", "output"); len(others) > 0 {
					return problem.New("remove one of them", "--key cannot be combined with %s", others[0])
				}
				prefix, folder = key, &key
			}

			c, err := f.conn.Open()
			if err = cmp.Or(err, f.when.parse(cmd)); err != nil {
				return err
			}

			return f.withSnapshotFile(cmd, folder, func(a snapshotFile) error {
				if f.output != "" {
					return f.save(cmd, a, prefix)
				}
				switch err := checkSource(cmd, c, a, prefix); {
				case err != nil:
					return err
				case key != "":
					return f.restoreKey(cmd, c, key)
				case folder != nil:
					return f.undo(cmd, c, prefix, client.UndoOptions{Archive: a.file, Force: true})
				}
				return f.replaceAll(cmd, c, a)
			})
		},
	}

	f.add(cmd)
	f.files.AddTimeline(cmd)
	cmd.Flags().StringVar(&prefix, "prefix", "", "key prefix to restore (default: the whole cluster)")
	cmd.Flags().StringVar(&key, "key", "", "single key to restore, without the other keys that begin with its name")
	cmd.Flags().StringVarP(&f.output, "output", "o", "", "snapshot file to write, instead of changing a cluster")
	f.addTarget(cmd)
	adviseOnFlag(cmd, "to", "use --at for a point in time, or --output to write a snapshot file")
	return cmd
}

// save writes a to --output.
func (f *undoFlags) save(cmd *cobra.Command, a snapshotFile, prefix string) error {
	if prefix == "" {
		if err := f.findLaterRestrictions(cmd); err != nil {
			return err
		}
	} else if a.Keys == 0 {
		return problem.New("check the prefix with holdfast backup journal print", "no key begins with %q at revision %d", prefix, a.Revision)
	}
	if _, err := f.confirm(cmd, command.Plan{}, ""); err != nil {
		return err
	}
	if f.dryRun {
		return f.conn.Line(cmd, a, "would save %s at index %d to %s", units.Plural(a.Keys, "key"), a.Revision, f.output)
	}
	messages, err := cliutil.WriteOutput(cmd, f.output, func(w io.Writer) error {
		if _, err := io.Copy(w, a.file); err != nil {
			return err
		}
		return keepPrevious(cmd, f.output, a.Info, f.when.given() || f.files.Timeline > 0)
	})
	if err != nil {
		return err
	}
	if a.Prefix != "" {
		cmd.PrintErrf("note: the file holds only one prefix, so restore it with holdfast restore --from FILE --prefix %s\n",
			cliutil.QuotePrefix(a.Prefix))
	}
	return f.conn.LineTo(messages, a, "saved %s at index %d to %s (%s)", units.Plural(a.Keys, "key"), a.Revision, f.output, units.Bytes(uint64(a.file.Size())))
}

func (f *undoFlags) replaceAll(cmd *cobra.Command, c *client.Client, a snapshotFile) error {
	if f.when.given() && a.Keys > 0 && isOwn(cmd, c, a.Info) { // Going back to a named point in time deletes the later keys.
		_ = cmd.Flags().Set("allow", string(command.EffectMassDelete))
	}
	if err := f.confirmRestore(cmd, c, a, !f.yes); err != nil || f.dryRun {
		return err
	}
	meta, err := f.restoreAll(cmd, c, a.file, &a.Info)
	if err != nil {
		return err
	}
	return f.conn.Line(cmd, struct {
		snapshotFile
		Index uint64 // the cluster's index after the restore
	}{a, meta.Index}, "restored %s from index %d; the cluster is now at index %d", units.Plural(a.Keys-a.EphemeralKeys, "key"), a.Revision, meta.Index)
}

// restoreAll replaces the contents of a cluster, and tells the operator what needs attention afterwards.
func (f *undoFlags) restoreAll(cmd *cobra.Command, c *client.Client, snapshot *io.SectionReader, info *snapfile.Info) (client.Meta, error) {
	ctx := cmd.Context()
	backup, unknown := c.Backup(ctx)
	_, _, invalid := c.Token(ctx, "self")
	kept := findKeptKeys(cmd, c, snapshot)

	meta, err := c.Restore(ctx, snapshot)
	if err != nil {
		return meta, err
	}

	note := func(text string) { fmt.Fprintln(cmd.ErrOrStderr(), "note:", text) }
	if info.EphemeralKeys > 0 {
		note(display.Ephemeral(info.EphemeralKeys))
	}
	note("tokens and settings were restored along with the keys, and history was discarded")
	if unknown == nil && backup.Settings == nil {
		note("this cluster has no backup; start one with holdfast backup set --to LOCATION")
	}
	for _, r := range unmetRequirements(ctx, c) {
		note(describeUnmet(r))
	}
	if _, _, err := c.Token(ctx, "self"); invalid == nil && errors.Is(err, command.ErrForbidden) {
		note("the token that you used did not exist at the restored point in time, and no longer works; use one that did")
	}
	if kept.lost {
		for _, l := range backup.Unrecovered {
			note(lost.AcknowledgeAdvice(l))
		}
	}
	return meta, kept.report(cmd, meta.Index, f.restoreCommand(cmd, info.Revision))
}
