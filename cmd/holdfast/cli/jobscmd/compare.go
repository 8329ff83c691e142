package jobscmd

import (
	"cmp"
	"os"
	"reflect"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/internal/httpwire/route"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// compareSide is one side of a comparison.
type compareSide struct {
	flags     sideFlags
	endpoint  command.Endpoint
	hasPrefix bool // the argument names its own prefix
	file      string
	store     remotecopy.Store
}

// newCompareCommand returns the command "holdfast copy compare".
func newCompareCommand() *cobra.Command {
	var (
		f              jobFlags
		a, b           compareSide
		prefix, repair string
		stale          bool
	)
	cmd := &cobra.Command{
		Use:   "compare A B",
		Short: "Compare or repair keys between clusters, nodes and files",
		Long: `List the keys that differ between A and B. The exit status is 1 if any key
differs, or if both sides are empty. Nodes compare hashes of key ranges, so equal
data is not transferred.

Each side is "here" (the nodes in --http-addr), another store, or a file: a
snapshot file, a key export, or a Consul or etcd snapshot. Two nodes of the same
cluster are read at the same revision. --token and --ca-file apply to each
Holdfast side that has no token or CA of its own.

A key that ends with its session differs from a permanent key. They count as
equal only if the permanent key belongs to a mirror.

` + endpointHelp,
		Example: `  holdfast copy compare here https://other:8501 --prefix app/ --b-token-file token

  # Make app/ in this cluster match a snapshot file
  holdfast copy compare monday.snap here --prefix app/ --repair a-to-b`,
		Args: cliutil.Args(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			given := route.Given{Addresses: args, TLS: f.conn.Given().WantsTLS()} // --token applies to both sides
			if err := cmp.Or(a.parse(cmd, args[0], prefix, given), b.parse(cmd, args[1], prefix, given)); err != nil {
				return err
			}
			if err := rejectUnusedCompareFlags(cmd, &a, &b, repair != ""); err != nil {
				return err
			}
			f.spec.Kind, f.spec.From.Prefix = command.JobCompare, a.endpoint.Prefix
			if err := f.complete(cmd); err != nil {
				return err
			}

			from, to := &a, &b
			if repair == "b-to-a" {
				from, to = to, from
			}
			switch {
			case repair == "":
			case repair != "a-to-b" && repair != "b-to-a":
				return problem.New("use --repair a-to-b to make B match A, or b-to-a for the reverse", "invalid --repair direction %s", repair)
			case to.file != "":
				return problem.New("repair in the other direction", "%s is a file, and cannot be repaired", to.file)
			case stale:
				return problem.New("remove one of them", "--repair needs the current state, so it cannot be used with --stale")
			default:
				f.spec.Kind, f.spec.Mode = command.JobSend, command.ModeRepair
			}

			d := f.newDirectTask(cmd)
			defer d.close()
			d.stale, d.report.sides = stale, [2]string{"A", "B"}
			if from == &b {
				d.report.sides = [2]string{"B", "A"}
			}
			if err := cmp.Or(a.open(cmd, d, &b), b.open(cmd, d, &a)); err != nil {
				return err
			}
			d.From, d.To, d.notes = from.store, []remotecopy.Store{to.store}, nil
			d.source, d.Spec.To = from.endpoint, []command.Endpoint{to.endpoint}

			if a.endpoint.System != "" || b.endpoint.System != "" {
				d.report.notice("note: TTLs are not compared, because the keys of Consul and etcd have none")
			}
			if repair == "" && a.file == b.file && reflect.DeepEqual(a.endpoint, b.endpoint) {
				d.report.notice("note: A and B are the same, so the keys are compared with themselves")
			}

			return d.run(cmd.Context())
		},
	}

	f.addDirect(cmd)
	a.flags.add(cmd, "a")
	b.flags.add(cmd, "b")
	cmd.Flags().StringVar(&prefix, "prefix", "", "key prefix to compare, for each side whose address has no prefix")
	cmd.Flags().StringVar(&repair, "repair", "", "repair direction: a-to-b makes B match A, including deletions; b-to-a is the reverse")
	cmd.Flags().BoolVar(&f.spec.AllowPermanent, allowPermanent, false, allowPermanentHelp)
	cmd.Flags().BoolVar(&stale, "stale", false, "compare the nodes' local replicas, which works without a leader")
	return cmd
}

// rejectUnusedCompareFlags rejects the flags that would have no effect when a is compared with b.
func rejectUnusedCompareFlags(cmd *cobra.Command, a, b *compareSide, repair bool) (err error) {
	if !repair {
		err = rejectGiven(cmd, "without --repair", "reason", "dry-run")
	}
	if a.hasPrefix && b.hasPrefix {
		err = cmp.Or(err, rejectGiven(cmd, "when both sides include a prefix", "prefix"))
	}
	if a.file != "" && b.file != "" {
		err = cmp.Or(err, rejectGiven(cmd, "on two files", "rate"))
	}
	if !a.isHoldfast() && !b.isHoldfast() {
		err = cmp.Or(err, rejectGiven(cmd, "unless a side is a Holdfast cluster", "stale"))
	}
	return err
}

func (c *compareSide) isHoldfast() bool { return c.file == "" && c.endpoint.System == "" }

func (c *compareSide) parse(cmd *cobra.Command, text, prefix string, given route.Given) (err error) {
	c.endpoint.Prefix = prefix
	if namesFile(text) {
		c.file = text
		return c.flags.rejectAll(cmd, "on a file")
	}
	given.TLS = given.TLS || c.flags.hasTLS(0)
	if c.endpoint, err = parseEndpoint(text, prefix, given); err != nil {
		return err
	}
	c.hasPrefix = namesPrefix(text)
	// The credential and TLS flags of a side are normally used only for remote stores. But compare
	// opens its own connection to the local cluster, so it uses them there too.
	if !c.endpoint.Local() {
		err = c.flags.rejectUnused(cmd, c.endpoint)
	}
	return cmp.Or(err, c.flags.fill(&c.endpoint, 0, 1))
}

func (c *compareSide) open(cmd *cobra.Command, d *directTask, other *compareSide) (err error) {
	if c.file != "" {
		c.store, err = d.openFile(cmd, c.file, c.endpoint.Prefix, other.endpoint.Prefix)
	} else {
		c.store, err = d.open(c.endpoint, other.endpoint.Prefix, true)
	}
	return err
}

// namesFile reports whether text is a file name rather than the address of a store.
func namesFile(text string) bool {
	hosts, _, _ := strings.Cut(text, "/")
	_, absent := os.Stat(text)
	return hosts != thisCluster && (absent == nil || !strings.Contains(hosts, ":"))
}
