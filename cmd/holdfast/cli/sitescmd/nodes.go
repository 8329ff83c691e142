package sitescmd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// Roles lists the values of "holdfast nodes --role".
var Roles = []string{"voter", "spare", "learner", "edge"}

// nodesFlags are the flags of "holdfast nodes".
type nodesFlags struct {
	sites               string
	roles               []string
	behind              uint64
	all, wide, outdated bool
}

// NewNodesCommand returns the command "holdfast nodes".
func NewNodesCommand() *cobra.Command {
	var f nodesFlags
	cmd := &cobra.Command{
		Use:   "nodes",
		Short: "List the nodes of all sites, and inspect or remove edges",
		Long: `List the voters, spares, learners and edges of all sites. Every node can respond,
even while it is cut off, and a warning says what it could not find out. With
ACLs, any valid token may list the nodes.

A node is "in sync" if it has recently reported that it has caught up, and has
reported no fault. The other states are:

  starting     has just started, and has not heard from the leader yet
  catching-up  is behind, and is receiving the changes
  stale        has data that may be more than 30 seconds old
  paused       has its replication paused
  cut-off      gets no response from a leader
  unreachable  does not respond
  degraded     cannot commit writes or read the current state
  stalled      has a disk that hangs, or makes no progress in replication
  failed       has a failed disk, or needs a full state transfer
  damaged      has a corrupted replica
  diverged     has a replica that differs from the leader's
  fenced       was left behind by the promotion of another site
  cloned       is an edge whose name or data directory two hosts use
  faulty       has another problem, which PROBLEM describes
  unknown      cannot be assessed by the responding node

If the responding node is paused or knows no leader, no node is "in sync", and
Partial is true in JSON. The cluster's problems follow the table, on standard
error, and are Conditions in JSON.

STALENESS is an upper bound on the age of a node's data, and UPSTREAM is the
node that feeds it, or that last fed it. If more than 20 sites have edges, the
edges that are in sync are only counted, unless you use --all or --json.

--wide adds each node's addresses, and each member's lag, disk and lineage. For
a learner, ENTRIES and SENT count the log entries and bytes sent to it, FULL and
DELTAS count its full and incremental state transfers, and LOG USED says how
much of the Raft log retained for it is used.

With --behind or --outdated, the exit status is 1 if a node is listed or no node
matches, and otherwise 2 if the list is partial.`,
		Example: `  holdfast nodes
  holdfast nodes --role learner --wide
  holdfast nodes --site 'shop-*' --behind 1200`,
	}
	fs := cmd.Flags()
	fs.StringVar(&f.sites, "site", "", "sites whose nodes are listed: names, patterns such as 'shop-*' or labels such as region=north, separated by commas")
	fs.StringSliceVar(&f.roles, "role", nil, "`roles` to list: voter, spare, learner or edge, separated by commas")
	fs.Uint64Var(&f.behind, "behind", 0, "list only the nodes that lack this `revision`, and fail if there are any")
	fs.BoolVar(&f.outdated, "outdated", false, "list only the nodes that run an older release than the newest member, and fail if there are any")
	fs.BoolVar(&f.all, "all", false, "list every node, however many sites there are")
	fs.BoolVar(&f.wide, "wide", false, "also show addresses, disks and the details of replication")
	withInformedClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error { return f.run(cmd, conn, c) })
	return cliutil.Group(cmd, edgeCommands()...)
}

func (f *nodesFlags) run(cmd *cobra.Command, conn *cliutil.Conn, c *client.Client) error {
	if err := f.validate(cmd); err != nil {
		return err
	}
	list, err := f.survey(cmd, c, conn.JSON || !f.checks())
	if err != nil {
		return err
	}
	cliutil.PrintWarnings(cmd, list.Warnings)
	if err := f.filter(list); err != nil {
		return err
	}
	if f.checks() {
		return f.printBehind(cmd, conn, list)
	}
	if conn.JSON || len(list.Nodes) == 0 {
		return conn.Line(cmd, list, "found no nodes")
	}
	return cmp.Or(list.print(cmd.OutOrStdout(), f.all, f.wide), printConditions(cmd.ErrOrStderr(), list.Conditions))
}

func (f *nodesFlags) validate(cmd *cobra.Command) error {
	if f.behind == 0 && cmd.Flags().Changed("behind") {
		return problem.New("use 1 or more", "--behind 0 is not a revision")
	}
	for _, role := range f.roles {
		if !slices.Contains(Roles, role) {
			return problem.New("use voter, spare, learner or edge", "--role %q is not a role", role)
		}
	}
	for _, selector := range f.selectors() {
		if err := command.ValidateSiteSelector(selector); err != nil {
			return problem.New("use a name, a pattern such as 'shop-*' or a label such as region=north", "--site: %w", err)
		}
	}
	return nil
}

func (f *nodesFlags) selectors() []string {
	if f.sites == "" {
		return nil
	}
	return strings.Split(f.sites, ",")
}

func (f *nodesFlags) wants(role command.Role) bool {
	return len(f.roles) == 0 || slices.Contains(f.roles, string(role))
}

// kind names the nodes that --role selects.
func (f *nodesFlags) kind() string { return cmp.Or(strings.Join(f.roles, " or "), "node") }

// filter applies --role and --site. A selector that matches no node is an error, because a mistyped
// site would otherwise seem to be up to date.
func (f *nodesFlags) filter(list *nodeList) error {
	list.Nodes = slices.DeleteFunc(list.Nodes, func(n listedNode) bool { return !f.wants(n.Role) })
	selectors := f.selectors()
	for _, selector := range selectors {
		switch {
		case slices.ContainsFunc(list.Nodes, func(n listedNode) bool { return n.isAt(selector) }):
		case list.Partial:
			return errPartial
		default:
			return problem.New("holdfast nodes --all lists the sites", "no %s is at a site that matches %q", f.kind(), selector)
		}
	}
	if len(selectors) > 0 {
		list.Nodes = slices.DeleteFunc(list.Nodes, func(n listedNode) bool { return !slices.ContainsFunc(selectors, n.isAt) })
	}
	return nil
}

// errPartial replaces a result that the nodes missing from the list could contradict.
var errPartial = cliutil.WithStatus(cliutil.ExitUnavailable,
	problem.New("connect to a voter with --http-addr, or try again", "the result is unknown, because the list may be incomplete"))

// checks reports whether the command lists only the nodes that fail a check.
func (f *nodesFlags) checks() bool { return f.behind > 0 || f.outdated }

// printBehind prints the nodes that --behind or --outdated selects, and returns cliutil.ErrNo if there are any.
func (f *nodesFlags) printBehind(cmd *cobra.Command, conn *cliutil.Conn, list *nodeList) error {
	total := len(list.Nodes)
	var goals []string
	if f.behind > 0 {
		goals = append(goals, fmt.Sprint("revision ", f.behind))
	}
	if f.outdated {
		goals = append(goals, "version "+list.newest.String())
	}
	goal := strings.Join(goals, " or ")
	list.Nodes = slices.DeleteFunc(list.Nodes, func(n listedNode) bool {
		behind := f.behind > 0 && (n.Revision < f.behind || n.State == command.ReplicaDiverged)
		outdated := f.outdated && (n.Outdated || n.Level == 0)
		return !behind && !outdated
	})
	switch {
	case len(list.Nodes) > 0:
		return cmp.Or(display.WideTable(cmd, conn, list, nodeRows(list.Nodes, f.wide), 1), cliutil.ErrNo)
	case list.Partial:
		return errPartial
	case total == 0:
		return problem.New("holdfast nodes --all lists the roles", "found no %s to check for %s", f.kind(), goal)
	}
	return conn.Line(cmd, list, "no node is behind %s (checked %s)", goal, units.Plural(total, "node"))
}
