package jobscmd

import (
	"cmp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

const migrateHelp = `The command compares both sides, copies a consistent state, and starts a job
that follows further changes. To switch over, stop the writers and run "holdfast
copy jobs switch", which compares both sides again and ends the job.

With --once, the keys are copied and compared, but changes are not followed. The
exit status is then 1 if a difference remains that --mode should have resolved.

` + endpointHelp

// migrateFlags are the flags of "migrate from" and "migrate to".
type migrateFlags struct {
	jobFlags
	side sideFlags
	once bool
}

func (f *migrateFlags) add(cmd *cobra.Command, side string) {
	f.jobFlags.add(cmd)
	f.addMode(cmd)
	f.addReplace(cmd)
	f.side.add(cmd, side)
	cmd.Flags().BoolVar(&f.once, "once", false, "copy once according to --mode, and do not follow changes")
}

// NewMigrateCommand returns the command "holdfast migrate".
func NewMigrateCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "migrate",
		Short: "Migrate keys from or to Consul or etcd",
		Long: `Migrate keys from or to a Consul or etcd cluster. A migration runs as a job,
which "holdfast copy jobs" shows and switches over.`,
	}
	return cliutil.Group(cmd, newMigrateFrom(), newMigrateTo())
}

func checkStoreArgument(store string) error {
	if strings.TrimSpace(store) == "" {
		return problem.New("give an address such as consul://host:8500", "STORE is empty")
	}
	return nil
}

func newMigrateFrom() *cobra.Command {
	var (
		f                  migrateFlags
		fromPrefix, prefix string
	)
	cmd := &cobra.Command{
		Use:   "from (STORE | FILE)",
		Short: "Migrate keys from Consul or etcd",
		Long: `Copy the keys of a running Consul or etcd cluster into this cluster, where they
are read-only until you switch over. Data that Holdfast does not support, such
as services and leases, is listed. The source can also be a file written by "consul
kv export", "consul snapshot save" or "etcdctl snapshot save", which is copied
once.

` + migrateHelp,
		Example: `  holdfast migrate from consul://consul:8500 --id from-consul
  holdfast migrate from etcd://etcd:2379 --from-prefix /app/ --prefix app/
  holdfast migrate from backup.snap`,
		Args: cliutil.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			from := args[0]
			if err := checkStoreArgument(from); err != nil {
				return err
			}
			if err := f.setSource(cmd, from, fromPrefix); err != nil {
				return err
			}
			if cmd.Flags().Changed("prefix") {
				prefix = renamedPrefix(f.spec.From.Prefix, prefix)
			} else {
				prefix = strings.TrimLeft(f.spec.From.Prefix, "/")
			}
			f.spec.Kind, f.spec.To = command.JobSend, []command.Endpoint{{Prefix: prefix}}
			if err := f.complete(cmd); err != nil {
				return err
			}
			if namesFile(from) {
				return f.sendFile(cmd, from)
			}
			return f.migrate(cmd)
		},
	}
	f.add(cmd, "from")
	cmd.Flags().StringVar(&fromPrefix, "from-prefix", "", "key prefix to import from the source (default: all keys)")
	cmd.Flags().StringVar(&prefix, "prefix", "", "key prefix that replaces --from-prefix in this cluster (default: the same, without leading slashes)")
	return cmd
}

// setSource sets the store or file that an import reads.
func (f *migrateFlags) setSource(cmd *cobra.Command, from, prefix string) error {
	if namesFile(from) {
		f.spec.From.Prefix = prefix
		return cmp.Or(f.side.rejectAll(cmd, "on a file"), rejectGiven(cmd, "on a file, which is copied by --mode", "replace"))
	}
	source, err := f.side.endpoints(prefix, from)
	if err != nil {
		return err
	}
	f.spec.From = source[0]
	if namesPrefix(from) {
		err = rejectGiven(cmd, "when the address of the source includes a prefix", "from-prefix")
	}
	return cmp.Or(err, f.side.rejectUnused(cmd, source...))
}

func newMigrateTo() *cobra.Command {
	var f migrateFlags
	cmd := &cobra.Command{
		Use:   "to STORE [PREFIX]",
		Short: "Migrate keys to Consul or etcd",
		Long: `Copy keys to a running Consul or etcd cluster. To export keys to a file, use
"holdfast kv export".

` + migrateHelp,
		Example: `  holdfast migrate to etcd://etcd:2379//app/ app/ --id to-etcd`,
		Args:    cliutil.Args(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			err := checkStoreArgument(args[0])
			if err != nil {
				return err
			}
			f.spec.Kind, f.spec.From.Prefix = command.JobSend, strings.Join(args[1:], "")
			f.spec.To, err = f.side.endpoints(f.spec.From.Prefix, args[0])
			if err := cmp.Or(err, f.side.rejectUnused(cmd, f.spec.To...), f.complete(cmd)); err != nil {
				return err
			}
			return f.migrate(cmd)
		},
	}
	f.add(cmd, "to")
	return cmd
}

// migrate compares both sides and runs the job. With --once it compares them again afterwards. For
// a mirror, jobs switch does the second comparison.
func (f *migrateFlags) migrate(cmd *cobra.Command) error {
	if !f.once {
		if err := rejectGiven(cmd, "without --once", allowPermanent); err != nil {
			return err
		}
		f.spec.Kind = command.JobMirror
		if f.spec.Mode != "" {
			return problem.New("add --once, or use --replace", "--mode only applies to --once")
		}
	} else if f.spec.Replace {
		return rejectGiven(cmd, "with --once, which copies by --mode", "replace")
	}
	if f.detach || f.dryRun {
		return f.start(cmd)
	}
	if _, err := f.compareSides(cmd, "before", nil); err != nil {
		return err
	}
	err := f.start(cmd)
	if f.once && (err == nil || err == cliutil.ErrNo) {
		err = cmp.Or(f.verifyCopy(cmd), err)
	}
	return err
}

// verifyCopy compares the source and the target after a send. It lists the keys that violate the
// guarantee of the send mode, and returns cliutil.ErrNo if there are any. The mode "repair"
// guarantees that both sides are equal. The modes "keep" and "overwrite" guarantee that the target
// has the source's keys. The mode "move" guarantees neither.
func (f *migrateFlags) verifyCopy(cmd *cobra.Command) error {
	repair := f.spec.Mode == command.ModeRepair
	var leftOut uint64
	var promised func(command.KeyResult) bool
	if f.spec.Mode != command.ModeMove {
		promised = func(k command.KeyResult) bool {
			if k.Is(command.ReasonEndsWithSession) && !f.spec.AllowPermanent {
				leftOut++
				return false
			}
			return repair || k.From != nil
		}
	}
	r, err := f.compareSides(cmd, "after", promised)
	if err == nil && (r.listed > 0 || (repair && r.counts.Different > leftOut)) {
		r.notice("the target differs from the source after the copy; stop the writers on both sides, and run the command again")
		return cliutil.ErrNo
	}
	return err
}

// compareSides counts the differences between source and target with a temporary job on the
// cluster. It prints the keys for which the function list returns true, or no keys if that function
// is nil.
func (f *migrateFlags) compareSides(cmd *cobra.Command, when string, list func(command.KeyResult) bool) (*jobReport, error) {
	c, err := f.conn.Open()
	if err != nil {
		return nil, err
	}
	spec := command.JobSpec{
		Kind:           command.JobCompare,
		From:           f.spec.From,
		To:             f.spec.To,
		Except:         f.spec.Except,
		Rate:           f.spec.Rate,
		AllowPermanent: f.spec.AllowPermanent,
	}
	r := newJobReport(cmd, &f.conn, &spec, true)
	r.silent, r.only, r.heading = list == nil, list, when
	return r, runComparison(c, r)
}
