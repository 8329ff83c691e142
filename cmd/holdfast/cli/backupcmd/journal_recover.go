package backupcmd

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/lostwrites"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/recovery/lost"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// recovery holds the flags of journal recover.
type recovery struct {
	conn               cliutil.Conn
	files              JournalFlags
	prefix             string
	after              uint64
	dryRun, yes, force bool
}

func newJournalRecover() *cobra.Command {
	var f recovery
	cmd := &cobra.Command{
		Use:   "recover LOCATION",
		Short: "Recover writes that were lost in a site promotion",
		Long: `After a site promotion, the backup or a journal may have writes that never
reached the new home site. This command finds them, shows them, and writes them
to the cluster as new changes. LOCATION can also be a set-aside file, which
"holdfast rejoin" or a node has saved.

Each key gets the last state that it had at the old home site. A key that has
also been changed at the new home site is a conflict, and is kept unless you use
--force. Locked keys are always kept. Keys are written one by one, so you can
repeat the command to recover the rest. Changes to tokens and settings are
listed, but not recovered, except for prefixes that "holdfast backup require"
has added. If a journal shows locks that were acquired in the lost writes, the
command names them, and pauses them until you end the pause.

"holdfast recover" does the same for the backup and all sites at once.

After a cluster's disks were reverted, specify the abandoned timeline with
--timeline.

Exit status: 0 if everything is recovered, 1 if conflicts remain or the request
was rejected, 2 if the recovery was interrupted.`,
		Example: "  holdfast backup journal recover /srv/journal --dry-run",
		Args:    cliutil.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			f.files.Location = args[0]
			if cmd.Flags().Changed("prefix") {
				if err := CheckPrefix(cmd, nil, f.prefix, nil); err != nil {
					return err
				}
			}
			return WithKeyRemedy(f.run(cmd))
		},
	}
	f.conn.Add(cmd)
	f.conn.AddReason(cmd)
	f.files.AddIdentity(cmd)
	f.files.AddTimeline(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.prefix, "prefix", "", "key prefix to recover (default: all keys)")
	flags.Var((*positiveFlag)(&f.after), "after-rev", "last revision of the timeline that the cluster still has (default: found from its history)")
	flags.Bool("all", false, AllHelp)
	review.AddFlags(cmd)
	flags.BoolVar(&f.dryRun, "dry-run", false, "list the changes without applying them")
	flags.BoolVar(&f.force, "force", false, "also overwrite keys that were changed at the new home site")
	flags.BoolVar(&f.yes, "yes", false, "do not ask for confirmation")
	return cmd
}

func (f *recovery) run(cmd *cobra.Command) error {
	ctx := cmd.Context()
	f.conn.Reason = cmp.Or(f.conn.Reason, "journal recover")
	c, err := f.conn.Open()
	if err != nil {
		return err
	}
	p := lost.New(c, lost.Options{
		Prefix: f.prefix, After: f.after, Force: f.force, Permanent: review.Allowed(cmd).Has(command.EffectLifetime),
		Notes: cmd.ErrOrStderr(),
	})
	if err := f.read(ctx, p); err != nil {
		return err
	}
	if err := p.Compare(ctx); err != nil {
		return err
	}
	if err := f.confirm(cmd, c, p); err != nil {
		return err
	}
	verb := "would recover"
	if !f.dryRun {
		if err := p.Apply(ctx); err != nil {
			return lostwrites.WithStatus(err)
		}
		verb = "recovered"
	}
	writes, conflicts := lost.Count(p.Keys)
	if err := f.conn.Line(cmd, p.Keys, "%s %s; %s", verb, units.Plural(writes, "key"), units.Plural(conflicts, "conflict")); err != nil {
		return err
	}
	if conflicts == 0 {
		return p.Incomplete
	}
	if p.Incomplete != nil {
		cliutil.Warner(cmd)(p.Incomplete.Error())
	}
	return p.Conflicts()
}

// read adds the command's location to the plan.
func (f *recovery) read(ctx context.Context, p *lost.Plan) error {
	if lost.IsFile(f.files.Location) {
		return p.AddFile(ctx, f.files.Location)
	}
	r, err := f.files.Open(ctx)
	if err != nil {
		return err
	}
	defer r.Close()
	return p.AddJournal(ctx, f.files.Location, r)
}

// confirm shows the plan, and asks once.
func (f *recovery) confirm(cmd *cobra.Command, c *client.Client, p *lost.Plan) error {
	if !f.conn.JSON {
		if err := lostwrites.Print(cmd, p.Keys); err != nil {
			return err
		}
	}
	if p.Action() != "" {
		var names []string
		for _, k := range p.Keys {
			names = append(names, k.Key)
		}
		if err := CheckPrefix(cmd, c, cmp.Or(f.prefix, "/"), names); err != nil {
			return err
		}
	}
	_, err := review.Confirm(cmd, p.Effects, p.Action())
	return err
}
