package cli

import (
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

func newReadmit() *cobra.Command {
	var r command.ReadmissionRequest
	var ttl time.Duration
	cmd := &cobra.Command{
		Use:   "readmit [--node NAME] [--site NAME]",
		Short: "Let a node or a site renew an expired certificate",
		Long: `Let a learner or an edge, or all those of a site, renew a certificate that has
expired, in a cluster that uses --tls auto. Nothing has to be done on the remote
host: the node asks about once a minute, and proves that it has the key of its
old certificate. A node that was removed or locked out cannot be readmitted.

Send the command to a voter. You can do so before the site's link returns.`,
		Example: `  holdfast operator readmit --site shop-17
  holdfast operator readmit --node e1 --ttl 1h`,
		Args: cliutil.Args(0, 0),
	}
	cmd.Flags().StringVar(&r.Node, "node", "", "name or ID of the node to readmit")
	cmd.Flags().StringVar(&r.Site, "site", "", "site to readmit; with --node, the site of that node")
	cmd.Flags().DurationVar(&ttl, "ttl", command.DefaultReadmissionTTL, "time for which expired certificates can be renewed")
	cmd.AddCommand(newReadmitList(), newReadmitCancel())
	return withClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		if r.Node == "" && r.Site == "" {
			return problem.New("specify --node NAME or --site NAME; holdfast operator readmit list shows the nodes that are waiting", "the node or site to readmit is missing")
		}
		r.TTL = ttl.String()
		if _, ok := r.Lifetime(); !ok {
			return problem.New("use a duration from 1m to 720h", "--ttl %v is out of range", ttl)
		}
		// Readmitted nodes leave the list, so it is read first. An unreadable list must not block the readmission.
		before, _, listErr := c.Readmissions(cmd.Context())
		result, _, err := c.Readmit(cmd.Context(), r)
		if err != nil {
			return err
		}
		return conn.Line(cmd, result, "%s may renew expired certificates until %s.\n%s\n"+
			"A node that has lost its certificate cannot ask, and needs a new join token on its host.",
			result.Name(), formatTime(result.Until), describeWaiting(result, before.Waiting, listErr))
	})
}

// describeWaiting says which of the waiting nodes r covers. listErr is the error from listing them.
func describeWaiting(r command.Readmission, waiting []command.ExpiredNode, listErr error) string {
	if listErr != nil {
		return "The waiting nodes could not be listed: " + listErr.Error()
	}
	var names []string
	for _, n := range waiting {
		if r.Covers(n, time.Now()) {
			names = append(names, n.Name)
		}
	}
	if len(names) == 0 {
		return "No node was waiting for this, so none is renewed until it reaches a voter and asks."
	}
	return "Waiting, and due to renew within about a minute: " + strings.Join(names, ", ") + "."
}

func newReadmitList() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List readmissions and the nodes that are waiting for one",
		Long: `List the nodes that have asked to renew an expired certificate, and the
readmissions that are in force. A node is listed only once it has reached a
voter.`,
		Example: `  holdfast operator readmit list`,
	}
	return withClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		all, _, err := c.Readmissions(cmd.Context())
		if err != nil {
			return err
		}
		rows := [][]string{{"NAME", "STATE", "CERTIFICATE EXPIRED", "ADDRESS"}}
		for _, n := range all.Waiting {
			state := "waiting since " + formatTime(n.Since)
			if slices.ContainsFunc(all.Readmitted, func(r command.Readmission) bool { return r.Covers(n, time.Now()) }) {
				state = "readmitted, but not renewed yet"
			}
			rows = append(rows, []string{n.Site + "/" + n.Name, state, formatTime(n.Expired), n.Address})
		}
		for _, r := range all.Readmitted {
			rows = append(rows, []string{r.Name(), "readmitted until " + formatTime(r.Until), "", ""})
		}
		return wideTable(cmd, conn, all, rows, 0)
	})
}

func newReadmitCancel() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cancel SITE[/NODE]",
		Short: "End a readmission early",
		Long: `End a readmission early. Certificates that were renewed under it stay valid. To
invalidate them, use "holdfast operator lockout".`,
		Example: `  holdfast operator readmit cancel shop-17`,
		Args:    cliutil.Args(1, 1),
	}
	return withClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		if _, err := c.CancelReadmission(cmd.Context(), args[0]); cliutil.ErrorCode(err) == command.ErrNoTarget.Code {
			return problem.New("holdfast operator readmit list shows the names", "%w", err)
		} else if err != nil {
			return err
		}
		return conn.Line(cmd, struct{ Cancelled string }{args[0]}, "Cancelled the readmission of %s.", args[0])
	})
}
