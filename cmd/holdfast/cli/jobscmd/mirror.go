package jobscmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/route"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// newMirrorCommand returns the command "holdfast copy mirror".
func newMirrorCommand() *cobra.Command {
	var (
		f                jobFlags
		toSide, fromSide sideFlags
		to, from         []string
		owner, ownerCA   string
	)
	cmd := &cobra.Command{
		Use:   "mirror PREFIX (--to STORE | --from STORE)",
		Short: "Replicate a prefix to or from another cluster",
		Long: `Continuously replicate the keys under PREFIX to another cluster (--to) or from
one (--from). In both cases a node of this cluster makes the connection, and
another node takes over if it fails. The keys are read-only at the target. The
command returns when the initial copy is complete; "holdfast copy jobs" shows the
lag.

` + endpointHelp,
		Example: `  holdfast copy mirror east/ --to http://n1:8500,n2:8500,n3:8500 --id east-to-home

  # Mirror all other keys back, and forward writes to their source
  holdfast copy mirror "" --all --except east/ --from http://n1:8500 --forward`,
		Args: cliutil.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			here := []command.Endpoint{{Prefix: args[0]}}
			source := here
			switch f.spec.Kind, f.spec.To = command.JobMirror, here; {
			case len(to)+len(from) != 1:
				return problem.New("specify either --to or --from, once", "a mirror needs exactly one other store")
			case ownerCA != "" && !f.spec.Forward:
				return rejectGiven(cmd, "without --forward", "owner-ca-file")
			case len(to) > 0:
				f.spec.To, err = toSide.endpoints(args[0], to...)
				err = cmp.Or(err, fromSide.rejectAll(cmd, "with --to"), toSide.rejectUnused(cmd, f.spec.To...))
			default:
				source, err = fromSide.endpoints(args[0], from...)
				err = cmp.Or(err, toSide.rejectAll(cmd, "with --from"), fromSide.rejectUnused(cmd, source...))
			}

			if err == nil && owner != "" {
				f.spec.Owner, err = parseOwner(owner, route.Given{Addresses: slices.Concat(source[0].Addresses, f.spec.To[0].Addresses), TLS: ownerCA != ""})
			}
			if err == nil && ownerCA != "" {
				f.spec.Owner.CA, err = textOfFile(ownerCA)
			}
			if err != nil {
				return err
			}

			f.spec.From = source[0]
			if err := f.complete(cmd); err != nil {
				return err
			}
			return f.start(cmd)
		},
	}

	f.add(cmd)
	f.addReplace(cmd)
	toSide.add(cmd, "to")
	fromSide.add(cmd, "from")
	fs := cmd.Flags()
	fs.StringArrayVar(&to, "to", nil, "`store` to mirror this cluster's keys to")
	fs.StringArrayVar(&from, "from", nil, "`store` to mirror keys from")
	fs.BoolVar(&f.spec.Forward, "forward", false, "make the target forward plain puts and deletes to the source instead of rejecting them")
	fs.StringVar(&owner, "owner", "", "address at which the target and its clients reach the source (default: --from, or the voters' advertised addresses)")
	fs.StringVar(&ownerCA, "owner-ca-file", "", "file with the source's CA certificates, for --forward")
	return cmd
}

// parseOwner parses --owner. It rejects a prefix, because a job uses only the owner's addresses.
func parseOwner(text string, given route.Given) (command.Endpoint, error) {
	e, err := parseEndpoint(text, "", given)
	if err == nil && (e.Local() || namesPrefix(text)) {
		err = problem.New("use a form such as https://a:8501,b:8501", "--owner takes addresses without a prefix, not %q", text)
	}
	return e, err
}

// newMirrorsCommand returns the command "holdfast copy mirrors".
func newMirrorsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "mirrors",
		Short:   "List the prefixes mirrored into this cluster",
		Example: `  holdfast copy mirrors`,
	}
	cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		mirrors, err := c.Mirrors(cmd.Context())
		if err != nil {
			return err
		}
		rows := [][]string{{"ID", "PREFIX", "EXCEPT", "OWNER", "WRITES", "OWNER'S REVISION", "UPDATED"}}
		for _, m := range mirrors {
			rows = append(rows, mirrorRow(&m))
		}
		return display.WideTable(cmd, conn, mirrors, rows, 0)
	})
	return cliutil.Group(cmd, newMirrorsRelease())
}

func mirrorRow(m *command.MirrorStatus) []string {
	writes, revision, updated := "rejected", fmt.Sprint(m.Revision), ""
	if m.Forward {
		writes = "forwarded"
	}
	if m.Revision == 0 {
		revision = "copying"
	} else if m.Incomplete {
		revision += ", incomplete"
	}
	if !m.Updated.IsZero() {
		updated = m.Updated.Local().Format(time.DateTime)
	}
	return []string{m.ID, fmt.Sprintf("%q", m.Prefix), strings.Join(m.Except, " "), m.Owner.String(), writes, revision, updated}
}

func newMirrorsRelease() *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "release ID",
		Short: "Make a mirrored prefix writable after its source is lost",
		Long: `Make a mirror's keys writable in this cluster in their current state, without
contacting the cluster that owns them. If that cluster comes back, its mirror job
fails and writes nothing more.`,
		Example: `  holdfast copy mirrors release east-to-home`,
		Args:    cliutil.Args(1, 1),
	}
	cmd.Flags().BoolVar(&yes, "yes", false, cliutil.YesHelp)
	review.AddFlags(cmd)
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		var m command.MirrorStatus
		mirrors, _ := c.Mirrors(cmd.Context()) // The release reports any error.
		if i := slices.IndexFunc(mirrors, func(m command.MirrorStatus) bool { return m.ID == args[0] }); i >= 0 {
			m = mirrors[i]
			warnOfRelease(cmd, m.Prefix, m.SourceGuarantees, m.Revision == 0 || m.Incomplete)
		}
		var action string
		if cliutil.MustConfirm(cmd, yes) {
			action = cliutil.Printable(fmt.Sprintf("stop the mirror from %v permanently and make %q writable in its current state", m.Owner, m.Prefix))
		}
		if err := review.Run(cmd, action, func(ctx context.Context) error { return c.ReleaseMirror(ctx, args[0]) }); err != nil {
			return err
		}
		noteReleasedLocks(cmd, m.LockPause, m.Revision)
		return conn.Line(cmd, struct{ OK bool }{true}, "released %s: its keys are now writable in this cluster", args[0])
	})
}

// warnOfRelease names the guarantees that a mirror's target loses if it becomes writable without a switchover.
func warnOfRelease(cmd *cobra.Command, prefix string, source command.SourceGuarantees, unfinished bool) {
	if unfinished {
		cliutil.Warnf(cmd, "the mirror is not known to be in sync, so keys under %q may be missing at the target; holdfast copy jobs switch waits for all keys",
			prefix)
	}
	if source.Journaled {
		cliutil.Warnf(cmd, "writes wait for a backup or journal at the source; under %q at the target, they wait only after you have run holdfast backup require there",
			prefix)
	}
}

// noteReleasedLocks describes the pause that follows the release of a mirror. Its length is 0 if none is known.
// revision is the last known revision of the source, or 0.
func noteReleasedLocks(cmd *cobra.Command, pause time.Duration, revision uint64) {
	if pause == 0 {
		return
	}
	if revision > 0 {
		cmd.PrintErrln("note: the target issues its own fencing tokens;", command.FencingRemedy(revision))
	}
	cmd.PrintErrln(
		"note: for the mirror's keys at the target, locks stay paused until you run holdfast operator lock-pause end there; first stop all holders at the source")
}
