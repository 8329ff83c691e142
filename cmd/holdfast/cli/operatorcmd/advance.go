package operatorcmd

import (
	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
)

func newAdvanceRevision() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "advance-revision",
		Short: "Move revisions and fencing tokens forward after disks were reverted",
		Long: `Skip at least a billion revisions, to a number that grows with the clock, so
that the cluster does not repeat the fencing tokens that it issued before the
disks of all voters were reverted. The leader also skips revisions by itself
if a learner, edge, backup or journal reveals the loss.

Keys and history are kept. Sessions with a TTL can no longer be renewed, so
their clients lose their locks. No locks are granted until you run "holdfast
operator lock-pause end", because the holders of lost locks may still be
running. The jump cannot be undone.`,
		Example: `  holdfast operator advance-revision
  holdfast operator advance-revision --after-rev 4295015508 --yes`,
		Args: cliutil.Args(0, 0),
	}
	after := cmd.Flags().Uint64("after-rev", 0, "highest revision or fencing token known to have been issued")
	yes := cmd.Flags().Bool("yes", false, cliutil.YesHelp)
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		if err := cliutil.Confirm(cmd, *yes, "advance the revision and pause all locks"); err != nil {
			return err
		}
		revision, _, err := c.AdvanceRevision(cmd.Context(), *after)
		if err != nil {
			return err
		}
		return conn.Line(cmd, struct{ Revision uint64 }{revision}, "the cluster is now at revision %d; %s", revision, command.LocksStayPaused)
	})
}
