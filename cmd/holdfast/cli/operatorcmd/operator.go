// Package operatorcmd implements holdfast operator and rejoin.
package operatorcmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// NewCommand returns the command "holdfast operator".
func NewCommand(promoteSite *cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "operator",
		Short: "Manage members, leadership and cluster security",
		Long: `Manage the cluster's members, leadership, autopilot, TLS and join tokens,
compact its history, and promote a site after a disaster.`,
	}
	return cliutil.Group(cmd, newTransferLeader(), promoteSite, newCompact(), newAdvanceRevision(), newLockPause(), newLostSecurity(), newRemovePeer(),
		newLockout(), newReadmit(), newListPeers(), newAutopilot(), newTLS(), newTLSSecret(), newJoinToken(), newCA())
}

func newTransferLeader() *cobra.Command {
	var to string
	cmd := &cobra.Command{
		Use:   "transfer-leader",
		Short: "Transfer leadership to another voter",
		Long: `Transfer leadership to the most up-to-date voter, or to the voter named by --id.
Requests wait during the transfer instead of failing.`,
		Example: `  holdfast operator transfer-leader
  holdfast operator transfer-leader --id n2`,
	}
	cmd.Flags().StringVar(&to, "id", "", "ID or name of the voter to transfer leadership to")
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		var before []client.RaftServer
		if to != "" {
			before, _, _ = c.RaftConfiguration(cmd.Context(), client.Stale()) // only used to word the result
		}
		if _, err := c.TransferLeader(cmd.Context(), to); err != nil {
			return err
		}
		peers, _, err := c.RaftConfiguration(cmd.Context())
		if err != nil {
			return err
		}
		for _, p := range peers {
			if p.Leader && slices.ContainsFunc(before, func(b client.RaftServer) bool { return b.Leader && b.ID == p.ID }) {
				return conn.Line(cmd, p, "%s is already the leader", p.Node)
			}
			if p.Leader {
				return conn.Line(cmd, p, "%s is now the leader", p.Node)
			}
		}
		return nil
	})
}

func newRemovePeer() *cobra.Command {
	var conn cliutil.Conn
	var id string
	var yes bool
	cmd := &cobra.Command{
		Use:   "remove-peer",
		Short: "Remove a member from the cluster permanently",
		Long: `Remove a member from the cluster permanently. If the node is running, it shuts
down. It cannot rejoin under its old identity, but can join as a new member with
an empty data directory. For a lost or stolen host, use "holdfast operator
lockout add".`,
		Example: `  holdfast operator remove-peer --id n3`,
		Args:    cliutil.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if id == "" {
				return problem.New("find the ID with holdfast operator list-peers", "--id is missing")
			}

			c, err := conn.Open()
			if err != nil {
				return err
			}
			peers, _, err := c.RaftConfiguration(cmd.Context())
			if err != nil {
				return err
			}

			for _, p := range peers {
				if p.Node != id && p.ID != id {
					continue
				}
				id = p.ID
				if p.Voter {
					warnOfOfflineEdges(cmd, c)
				}
				action := fmt.Sprintf("permanently remove the member %s at %s", p.Node, p.Address)
				if err := cliutil.Confirm(cmd, !cliutil.MustConfirm(cmd, yes), action); err != nil {
					return err
				}
			}

			if _, err := c.RemovePeer(cmd.Context(), id); err != nil {
				// The node that had the request may have stopped after the removal, so the member list decides.
				isTarget := func(p client.RaftServer) bool { return p.ID == id }
				ctx, cancel := context.WithTimeout(cmd.Context(), cliutil.LookupTimeout)
				defer cancel()
				left, _, unknown := c.RaftConfiguration(ctx, client.Consistent())
				if unknown != nil || !slices.ContainsFunc(peers, isTarget) || slices.ContainsFunc(left, isTarget) {
					return err
				}
			}
			return conn.Line(cmd, struct{ Removed string }{id}, "removed %s", id)
		},
	}

	cmd.Flags().StringVar(&id, "id", "", "ID or name of the member to remove")
	cmd.Flags().BoolVar(&yes, "yes", false, cliutil.YesHelp)
	conn.Add(cmd)
	return cmd
}

// warnOfOfflineEdges names the edges that will not learn of a change of the voters. No member can dial an
// edge, so one that knows no current address stays cut off. The removal may be urgent, so errors are ignored.
func warnOfOfflineEdges(cmd *cobra.Command, c *client.Client) {
	ctx, cancel := context.WithTimeout(cmd.Context(), 5*time.Second)
	defer cancel()
	list, _, _ := c.Edges(ctx, client.EdgeFilter{})
	var offline []string
	for _, e := range list.Edges {
		if !e.Connected() {
			offline = append(offline, e.Name)
		}
	}
	if len(offline) > 0 {
		cliutil.Warnf(cmd, "offline edges (%s) cannot learn new addresses; until they are back, keep a voter or spare at a peer address that they know",
			cliutil.Some(offline, 5))
	}
}

func newListPeers() *cobra.Command {
	var stale bool
	cmd := &cobra.Command{
		Use:     "list-peers",
		Short:   "List the members in the Raft configuration",
		Example: `  holdfast operator list-peers`,
	}
	cmd.Flags().BoolVar(&stale, "stale", false, "show the node's local view, which works without a leader")
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		var opts []client.ReadOption
		if stale {
			opts = append(opts, client.Stale())
		}
		peers, _, err := c.RaftConfiguration(cmd.Context(), opts...)
		if err != nil {
			return err
		}
		return display.WideTable(cmd, conn, peers, peerRows(peers), 0)
	})
}

func peerRows(peers []client.RaftServer) [][]string {
	rows := [][]string{{"NODE", "ID", "PEER ADDRESS", "STATE", "VOTER", "LAST INDEX"}}
	for _, p := range peers {
		state := "follower"
		if p.Leader {
			state = "leader"
		}
		rows = append(rows, []string{p.Node, p.ID, p.Address, state, fmt.Sprint(p.Voter), fmt.Sprint(p.LastIndex)})
	}
	return rows
}

func newAutopilot() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "autopilot",
		Short: "Show member health and configure autopilot",
	}
	return cliutil.Group(cmd, newAutopilotHealth(), newAutopilotState(), newAutopilotGet(), newAutopilotSet())
}

// errUnhealthy makes the command exit with status 1 after it has printed the table.
var errUnhealthy = problem.New("see the REASON column", "not all members are healthy")

func newAutopilotHealth() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Show the health of each member",
		Long: `Show the health of each member as the leader sees it. The exit status is 1 if
any member is unhealthy.`,
		Example: `  holdfast operator autopilot health`,
	}
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		h, _, err := c.Health(cmd.Context())
		if err != nil {
			return err
		}
		if err := display.WideTable(cmd, conn, h, healthRows(h, fetchMembers(cmd, conn, c)), 0); err != nil || h.Healthy {
			return err
		}
		return errUnhealthy
	})
}

// fetchMembers returns the members by ID, so that a table can describe them as "holdfast nodes" does.
// It prints a warning if they cannot be listed.
func fetchMembers(cmd *cobra.Command, conn *cliutil.Conn, c *client.Client) map[string]command.Server {
	if conn.JSON {
		return nil
	}
	sites, _, err := c.Sites(cmd.Context())
	if err != nil {
		cliutil.Warner(cmd)("cannot list the states of the members: " + cliutil.Plain(err.Error()))
	}
	members := map[string]command.Server{}
	for _, site := range sites {
		for _, s := range site.Servers {
			members[s.ID] = s
		}
	}
	return members
}

// healthRows and stateRows put new columns last, because scripts select the others by position.
func healthRows(h client.Health, members map[string]command.Server) [][]string {
	rows := [][]string{{"NODE", "ID", "PEER ADDRESS", "HEALTHY", "SINCE", "VOTER", "LEADER", "LAST CONTACT", "LAST INDEX", "REASON", "STATE"}}
	for _, s := range h.Servers {
		rows = append(rows, []string{
			s.Name, s.ID, s.Address, fmt.Sprint(s.Healthy), s.StableSince.Local().Format(time.DateTime),
			fmt.Sprint(s.Voter), fmt.Sprint(s.Leader), s.LastContact, fmt.Sprint(s.LastIndex), s.UnhealthyBecause,
			display.MemberState(members[s.ID]),
		})
	}
	return rows
}

func newAutopilotState() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "state",
		Short:   "Show each member's voting status and health",
		Example: `  holdfast operator autopilot state`,
	}
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		st, _, err := c.AutopilotState(cmd.Context())
		if err != nil {
			return err
		}
		return display.WideTable(cmd, conn, st, stateRows(st, fetchMembers(cmd, conn, c)), 0)
	})
}

// stateRows lists the servers in the order of their names.
func stateRows(st client.AutopilotState, members map[string]command.Server) [][]string {
	servers := slices.SortedFunc(maps.Values(st.Servers), func(a, b client.ServerState) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.ID, b.ID))
	})
	rows := [][]string{{"NODE", "ID", "TYPE", "STATUS", "HEALTHY", "SINCE", "LAST CONTACT", "REASON", "STATE"}}
	for _, s := range servers {
		rows = append(rows, []string{
			s.Name, s.ID, s.NodeType, s.Status, fmt.Sprint(s.Healthy), s.StableSince.Local().Format(time.DateTime), s.LastContact, s.UnhealthyBecause,
			display.MemberState(members[s.ID]),
		})
	}
	return rows
}

func newAutopilotGet() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "get-config",
		Short:   "Show the autopilot configuration",
		Example: `  holdfast operator autopilot get-config`,
	}
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		a, _, err := c.Autopilot(cmd.Context())
		if err != nil {
			return err
		}
		return writeAutopilot(cmd, conn, a)
	})
}

// autopilotSettings returns the fields of a as flags, whose names are those that the user knows.
func autopilotSettings(a *client.Autopilot) *pflag.FlagSet {
	fs := pflag.NewFlagSet("", pflag.ContinueOnError)
	duration := func(d *client.Duration, name, usage string) {
		fs.DurationVar((*time.Duration)(d), name, time.Duration(*d), usage)
	}
	fs.BoolVar(&a.CleanupDeadServers, "cleanup-dead-servers", a.CleanupDeadServers,
		"remove long-dead members automatically; a removed node rejoins if it comes back")
	duration(&a.DeadServerTime, "dead-server-time", "time without a report after which a voter is dead and a spare replaces it")
	duration(&a.LastContactThreshold, "last-contact-threshold", "maximum time that a healthy member's half-second report may be overdue")
	duration(&a.LearnerCleanupTime, "learner-cleanup-time", "time after which a dead learner is removed")
	fs.Uint64Var(&a.MaxTrailingLogs, "max-trailing-logs", a.MaxTrailingLogs, "maximum number of Raft log entries that a healthy member may lag by")
	fs.Uint64Var(&a.MinQuorum, "min-quorum", a.MinQuorum, "minimum number of voters to keep when removing dead ones (0 means 3)")
	duration(&a.ServerStabilizationTime, "server-stabilization-time", "time that a member must be healthy before it becomes a voter")
	duration(&a.VoterCleanupTime, "voter-cleanup-time", "time after which a dead voter or spare is removed")
	return fs
}

func writeAutopilot(cmd *cobra.Command, conn *cliutil.Conn, a client.Autopilot) error {
	rows := [][]string{{"SETTING", "VALUE"}}
	autopilotSettings(&a).VisitAll(func(f *pflag.Flag) { rows = append(rows, []string{f.Name, f.Value.String()}) })
	return conn.Table(cmd, a, rows)
}

func newAutopilotSet() *cobra.Command {
	var requested client.Autopilot
	cmd := &cobra.Command{
		Use:   "set-config",
		Short: "Change the autopilot configuration",
		Long: `Change the autopilot configuration. Only the settings that you specify are
changed.`,
		Example: `  holdfast operator autopilot set-config --dead-server-time 5m`,
	}

	fs := cmd.Flags()
	fs.AddFlagSet(autopilotSettings(&requested))
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		a, _, err := c.Autopilot(cmd.Context())
		if err != nil {
			return err
		}
		if requested.CleanupDeadServers && !a.CleanupDeadServers && !fs.Changed("learner-cleanup-time") {
			hazard := fmt.Sprintf("cleanup also removes a learner that has been cut off for %v; it keeps serving its site, but --await and alerts no longer count it",
				a.LearnerCleanupTime)
			cliutil.Warner(cmd)(hazard + "; set --learner-cleanup-time above the longest outage of a site")
		}

		autopilotSettings(&a).VisitAll(func(f *pflag.Flag) {
			if given := fs.Lookup(f.Name); given.Changed {
				_ = f.Value.Set(given.Value.String()) // It has been parsed once already.
			}
		})
		ok, _, err := c.SetAutopilot(cmd.Context(), a)
		if err != nil {
			return err
		}
		if !ok {
			return problem.New("try again", "another client changed the configuration at the same time")
		}
		return writeAutopilot(cmd, conn, a)
	})
}
