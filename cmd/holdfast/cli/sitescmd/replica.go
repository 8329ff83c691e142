package sitescmd

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// NewReplicaCommand returns the command "holdfast replica".
func NewReplicaCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "replica",
		Short: "Inspect, pause and resume a learner's replication",
	}
	return cliutil.Group(cmd,
		newReplicaAction("pause", "Pause replication to a learner",
			`Pause replication to the learner at --http-addr until you run "holdfast replica
resume", even across restarts. The learner keeps serving increasingly stale
reads, and immediately rejects requests that need the leader. An edge can be
paused too. Both still get changes of tokens and policies while they reach the
leader.`, (*client.Client).PauseReplica),
		newReplicaAction("resume", "Resume replication to a paused learner",
			`Resume replication to the learner at --http-addr. It catches up from the Raft
log or by a state transfer.`, (*client.Client).ResumeReplica),
		newReplicaStatus(),
	)
}

// newReplicaAction returns a command that sends a request to a single learner and prints the
// resulting status.
func newReplicaAction(use, short, long string, order func(*client.Client, context.Context) (command.ReplicaStatus, client.Meta, error)) *cobra.Command {
	cmd := &cobra.Command{
		Use:     use,
		Short:   short,
		Long:    long,
		Example: "  holdfast replica " + use + " --http-addr e1:8500",
	}
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		if len(conn.Addresses) > 1 {
			return problem.New("specify only the learner's address with --http-addr",
				"this command applies to one node, but %d addresses were given", len(conn.Addresses))
		}
		s, meta, err := order(c, cmd.Context())
		if err != nil {
			return err
		}
		return conn.Line(cmd, s, "the replica at %s is %s, at revision %d", meta.Address, display.State(s.Status), s.Applied)
	})
}

func newReplicaStatus() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "status",
		Short:   "Show a node's replication status",
		Example: `  holdfast replica status --http-addr e1:8500`,
	}
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		s, meta, err := c.ReplicaStatus(cmd.Context())
		if err != nil {
			return err
		}
		var sites []command.Site
		if !conn.JSON && s.Edge == nil {
			sites, _, _ = c.Sites(cmd.Context()) // without them, a spare is shown as a learner
		}
		rows := slices.Concat([][]string{{"Running", fmt.Sprint(s.Running)}}, roleRows(s, memberNamed(sites, meta.Node).Role), replicaRows(s))
		if err := conn.Table(cmd, s, rows); err != nil || conn.JSON {
			return err
		}
		return printOwnConditions(cmd, c, s, meta)
	})
}

// transferCells describes a learner's connection, the data sent to it, and the log retained for it.
func transferCells(r command.Replica) []string {
	address := ""
	if r.RemoteAddress != "" {
		address = net.JoinHostPort(r.RemoteAddress, strconv.Itoa(r.RemotePort))
	}
	return []string{
		r.LastRequest, address, units.Count(r.TransferredEntries), units.Bytes(r.TransferredBytes),
		units.Count(r.SnapshotsSent), units.Count(r.DeltasSent), logUsed(r.Log),
	}
}

// secondsOrUnknown formats a number of seconds. A negative number means that it is unknown.
func secondsOrUnknown(s float64) string {
	if s < 0 {
		return "unknown"
	}
	return display.Seconds(s)
}

func logUsed(p command.LogPlace) string {
	if p.Distance < 0 {
		return "exceeded, needs a state transfer"
	}
	text := fmt.Sprintf("%.0f%%", p.Used*100)
	if p.Warning && p.ExpiresIn >= 0 {
		text += ", needs a state transfer in " + display.Seconds(p.ExpiresIn)
	}
	return text
}
