package cli

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

func newOperator() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "operator",
		Short: "Look after the cluster",
		Long:  "Look after the cluster: who leads, who belongs to it, and how its members do.",
	}
	return group(cmd, newTransferLeader(), newPromoteSite(), newRemovePeer(), newLockout(), newListPeers(), newAutopilot(), newTLS(), newTLSSecret(), newJoinToken(), newCA())
}

func newTransferLeader() *cobra.Command {
	var to string
	cmd := &cobra.Command{
		Use:   "transfer-leader",
		Short: "Hand leadership to another voter",
		Long: `Hand leadership to another voter, the most complete one unless --id names one.
Requests wait meanwhile and do not fail.`,
	}
	cmd.Flags().StringVar(&to, "id", "", "ID or name of the voter that is to lead")
	return withClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		if _, err := c.TransferLeader(cmd.Context(), to); err != nil {
			return err
		}
		peers, _, err := c.RaftConfiguration(cmd.Context())
		if err != nil {
			return err
		}
		for _, p := range peers {
			if p.Leader {
				return conn.Line(cmd, p, "%s leads now", p.Node)
			}
		}
		return nil
	})
}

func newRemovePeer() *cobra.Command {
	var conn cliutil.Conn
	var id string
	cmd := &cobra.Command{
		Use:   "remove-peer",
		Short: "Take a member out of the cluster for good",
		Long: `Take a member out of the cluster for good. If it runs it learns of it and ends. It
cannot come back under its old identity; started with an empty data directory it
is a new member. For a lost or stolen host, use "holdfast operator lockout add".`,
		Args: cliutil.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if id == "" {
				return problem.New("list-peers shows the IDs", "--id is missing")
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
				if p.Node == id { // --id may also be a node name
					id = p.ID
				}
			}
			if _, err := c.RemovePeer(cmd.Context(), id); err != nil {
				return err
			}
			return conn.Line(cmd, struct{ Removed string }{id}, "removed %s", id)
		},
	}
	cmd.Flags().StringVar(&id, "id", "", "ID or name of the member")
	conn.Add(cmd)
	return cmd
}

func newListPeers() *cobra.Command {
	var stale bool
	cmd := &cobra.Command{Use: "list-peers", Short: "List the servers of the Raft configuration"}
	cmd.Flags().BoolVar(&stale, "stale", false, "as the node that is asked has it, which needs no leader")
	return withClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		var opts []client.ReadOption
		if stale {
			opts = append(opts, client.Stale())
		}
		peers, _, err := c.RaftConfiguration(cmd.Context(), opts...)
		if err != nil {
			return err
		}
		return conn.Table(cmd, peers, peerRows(peers))
	})
}

func peerRows(peers []client.RaftServer) [][]string {
	rows := [][]string{{"NODE", "ID", "NODE PORT", "STATE", "VOTER", "LAST INDEX"}}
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
		Short: "How the members do, who votes, and the setting that decides it",
	}
	return group(cmd, newAutopilotHealth(), newAutopilotState(), newAutopilotGet(), newAutopilotSet())
}

// errUnhealthy makes the command exit with status 1 after it has printed the table.
var errUnhealthy = problem.New("see which", "not all members are healthy")

func newAutopilotHealth() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Show how the leader sees the members; exit status 1 when not all are healthy",
	}
	return withClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		h, _, err := c.Health(cmd.Context())
		if err != nil {
			return err
		}
		if err := conn.Table(cmd, h, healthRows(h)); err != nil || h.Healthy {
			return err
		}
		return errUnhealthy
	})
}

func healthRows(h client.Health) [][]string {
	rows := [][]string{{"NODE", "ID", "NODE PORT", "HEALTHY", "SINCE", "VOTER", "LEADER", "LAST CONTACT", "LAST INDEX", "BECAUSE"}}
	for _, s := range h.Servers {
		rows = append(rows, []string{
			s.Name, s.ID, s.Address, fmt.Sprint(s.Healthy), s.StableSince.Local().Format(time.DateTime),
			fmt.Sprint(s.Voter), fmt.Sprint(s.Leader), s.LastContact, fmt.Sprint(s.LastIndex), s.UnhealthyBecause,
		})
	}
	return rows
}

func newAutopilotState() *cobra.Command {
	cmd := &cobra.Command{Use: "state", Short: "Show who votes, who is meant to, and how each does"}
	return withClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		st, _, err := c.AutopilotState(cmd.Context())
		if err != nil {
			return err
		}
		return conn.Table(cmd, st, stateRows(st))
	})
}

// stateRows lists the servers in the order of their names.
func stateRows(st client.AutopilotState) [][]string {
	servers := slices.SortedFunc(maps.Values(st.Servers), func(a, b client.ServerState) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.ID, b.ID))
	})
	rows := [][]string{{"NODE", "ID", "TYPE", "STATUS", "HEALTHY", "SINCE", "LAST CONTACT", "BECAUSE"}}
	for _, s := range servers {
		rows = append(rows, []string{
			s.Name, s.ID, s.NodeType, s.Status, fmt.Sprint(s.Healthy), s.StableSince.Local().Format(time.DateTime), s.LastContact, s.UnhealthyBecause,
		})
	}
	return rows
}

func newAutopilotGet() *cobra.Command {
	cmd := &cobra.Command{Use: "get-config", Short: "Show the setting"}
	return withClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		a, _, err := c.Autopilot(cmd.Context())
		if err != nil {
			return err
		}
		return writeAutopilot(cmd, conn, a)
	})
}

func writeAutopilot(cmd *cobra.Command, conn *cliutil.Conn, a client.Autopilot) error {
	return conn.Table(cmd, a, [][]string{
		{"SETTING", "VALUE"},
		{"cleanup-dead-servers", fmt.Sprint(a.CleanupDeadServers)},
		{"dead-server-time", a.DeadServerTime.String()},
		{"last-contact-threshold", a.LastContactThreshold.String()},
		{"learner-cleanup-time", a.LearnerCleanupTime.String()},
		{"max-trailing-logs", fmt.Sprint(a.MaxTrailingLogs)},
		{"min-quorum", fmt.Sprint(a.MinQuorum)},
		{"server-stabilization-time", a.ServerStabilizationTime.String()},
		{"voter-cleanup-time", a.VoterCleanupTime.String()},
	})
}

func newAutopilotSet() *cobra.Command {
	var requested client.Autopilot
	cmd := &cobra.Command{Use: "set-config", Short: "Change the setting; what is not given stays as it is"}
	fs := cmd.Flags()
	// given maps each flag to a function that copies the flag's value into the configuration.
	given := map[string]func(a *client.Autopilot){
		"cleanup-dead-servers":      func(a *client.Autopilot) { a.CleanupDeadServers = requested.CleanupDeadServers },
		"dead-server-time":          func(a *client.Autopilot) { a.DeadServerTime = requested.DeadServerTime },
		"last-contact-threshold":    func(a *client.Autopilot) { a.LastContactThreshold = requested.LastContactThreshold },
		"learner-cleanup-time":      func(a *client.Autopilot) { a.LearnerCleanupTime = requested.LearnerCleanupTime },
		"max-trailing-logs":         func(a *client.Autopilot) { a.MaxTrailingLogs = requested.MaxTrailingLogs },
		"min-quorum":                func(a *client.Autopilot) { a.MinQuorum = requested.MinQuorum },
		"server-stabilization-time": func(a *client.Autopilot) { a.ServerStabilizationTime = requested.ServerStabilizationTime },
		"voter-cleanup-time":        func(a *client.Autopilot) { a.VoterCleanupTime = requested.VoterCleanupTime },
	}
	duration := func(d *client.Duration, name, usage string) { fs.DurationVar((*time.Duration)(d), name, 0, usage) }
	fs.BoolVar(&requested.CleanupDeadServers, "cleanup-dead-servers", false, "remove members that have been dead for long; one that comes back enters by itself")
	duration(&requested.DeadServerTime, "dead-server-time", "how long after its last report a voter is dead and a spare takes its place")
	duration(&requested.LastContactThreshold, "last-contact-threshold", "how long a healthy member may be silent, beyond the half second between its reports")
	duration(&requested.LearnerCleanupTime, "learner-cleanup-time", "how long a learner has been dead when it is cleaned up")
	fs.Uint64Var(&requested.MaxTrailingLogs, "max-trailing-logs", 0, "how many entries of the log a healthy member may lack")
	fs.Uint64Var(&requested.MinQuorum, "min-quorum", 0, "clean up voters only while this many are left (0: three)")
	duration(&requested.ServerStabilizationTime, "server-stabilization-time", "how long a member must have been healthy before it becomes a voter")
	duration(&requested.VoterCleanupTime, "voter-cleanup-time", "how long a voter or spare has been dead when it is cleaned up")
	return withClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		a, _, err := c.Autopilot(cmd.Context())
		if err != nil {
			return err
		}
		for name, take := range given {
			if fs.Changed(name) {
				take(&a)
			}
		}
		ok, _, err := c.SetAutopilot(cmd.Context(), a)
		if err != nil {
			return err
		}
		if !ok {
			return problem.New("try again", "somebody else has changed the setting meanwhile")
		}
		return writeAutopilot(cmd, conn, a)
	})
}
