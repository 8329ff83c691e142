package operatorcmd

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
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

func newLockout() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "lockout",
		Short: "Lock a lost or stolen host or site out of the cluster",
		Long: `Lock a lost or stolen host, or a whole site, out of the cluster, and list and
lift lockouts.`,
	}
	return cliutil.Group(cmd, newLockoutAdd(), newLockoutList(), newLockoutLift())
}

func newLockoutAdd() *cobra.Command {
	var r command.LockoutRequest
	cmd := &cobra.Command{
		Use:   "add [--node NAME] [--site NAME]",
		Short: "Remove a host or a site and invalidate its credentials",
		Long: `Remove a host or all hosts of a site from the cluster. Their connections close
within seconds. Their certificates, and all join tokens created for the site so
far, become invalid. A replacement can join with a join token or a certificate
that is issued afterwards. Their sessions and locks stay in place, and the
command lists them.

Send the command to a voter. If the host can still get in, for example because
it held the cluster secret, the command fails and lists the remaining steps. The
lockout takes effect even then.`,
		Example: `  holdfast operator lockout add --node e1
  holdfast operator lockout add --site east`,
	}
	cmd.Flags().StringVar(&r.Node, "node", "", "name or ID of the node to lock out")
	cmd.Flags().StringVar(&r.Site, "site", "", "site to lock out; with --node, the site of that node")
	cmd.Flags().BoolVar(&r.Force, "force", false, "record the lockout even if no member matches, which requires --site")
	review.AddFlags(cmd)
	review.AcceptWith(cmd, "force", command.EffectLockOut)
	yes := cmd.Flags().Bool("yes", false, cliutil.YesHelp)
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		if r.Node == "" && r.Site == "" {
			return problem.New("specify --node NAME or --site NAME", "the host or site to lock out is missing")
		}
		action := ""
		if cliutil.MustConfirm(cmd, *yes) {
			action = "permanently remove and lock out " + cmp.Or(r.Node, "every node of site "+r.Site)
		}
		var result command.LockoutResult
		err := review.Run(cmd, cliutil.Printable(action), func(ctx context.Context) (err error) {
			result, _, err = c.LockOut(ctx, r)
			return err
		})
		if err != nil {
			return err
		}
		if err := conn.Line(cmd, result, "%s", describeLockout(result)); err != nil || len(result.Gaps) == 0 {
			return err
		}
		return problem.New("follow the steps above", "the lockout of %s is recorded, but the host can still get in", result.Name())
	})
}

func describeLockout(r command.LockoutResult) string {
	lines := []string{
		"Locked out " + r.Name() + ".",
		"Removed nodes: " + cmp.Or(strings.Join(r.Removed, ", "), "none"),
		"Remaining nodes at the site: " + cmp.Or(strings.Join(r.Kept, ", "), "none"),
	}
	for _, warning := range r.Warnings {
		lines = append(lines, "Warning: "+warning)
	}
	for _, gap := range r.Gaps {
		lines = append(lines, "Action required: "+gap)
	}
	for i := range lines {
		lines[i] = cliutil.Printable(lines[i])
	}
	return strings.Join(lines, "\n")
}

func newLockoutList() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List active lockouts",
		Example: `  holdfast operator lockout list`,
	}
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		all, _, err := c.Lockouts(cmd.Context())
		if err != nil {
			return err
		}
		rows := [][]string{{"NAME", "SINCE", "REMOVED NODES"}}
		for _, l := range all {
			rows = append(rows, []string{l.Name(), display.Time(l.Time), strings.Join(l.Removed, ", ")})
		}
		return display.WideTable(cmd, conn, all, rows, 0)
	})
}

func newLockoutLift() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "lift SITE[/NODE]",
		Short: "Lift a lockout",
		Long: `Lift a lockout, which makes the certificates and join tokens from before it
valid again. Removed members stay removed, and must join with an empty data
directory. A replacement host does not need the lockout to be lifted.`,
		Example: `  holdfast operator lockout lift east/e1`,
		Args:    cliutil.Args(1, 1),
	}
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		if _, err := c.LiftLockout(cmd.Context(), args[0]); cliutil.ErrorCode(err) == command.ErrNoTarget.Code {
			return problem.New("holdfast operator lockout list shows the names", "%w", err)
		} else if err != nil {
			return err
		}
		return conn.Line(cmd, struct{ Lifted string }{args[0]}, "Lifted the lockout of %s.", args[0])
	})
}

func newJoinTokenList() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List known join tokens",
		Long: `List the join tokens that were created with --register or revoked, and the
single-use tokens that were used. Other tokens are created without a server, so
the cluster does not know them.`,
		Example: `  holdfast operator join-token list`,
	}
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		all, _, err := c.JoinTokens(cmd.Context())
		if err != nil {
			return err
		}
		rows := [][]string{{"ID", "SITE", "ROLE", "EXPIRES", "STATE"}}
		for _, t := range all {
			rows = append(rows, []string{t.ID, t.Site, string(t.Role), display.Time(t.Expires), joinTokenState(t)})
		}
		if err := display.WideTable(cmd, conn, all, rows, 0); err != nil || conn.JSON {
			return err
		}
		_, err = fmt.Fprintln(cmd.ErrOrStderr(), "Valid tokens that were created without --register are not listed.")
		return err
	})
}

func joinTokenState(t command.JoinTokenRecord) string {
	switch {
	case t.UsedBy != "":
		return "used by " + t.UsedBy
	case t.Revoked:
		return "revoked"
	case time.Now().After(t.Expires):
		return "expired"
	case t.Void:
		return "void: its CA was removed"
	case t.SingleUse:
		return "valid for one use"
	}
	return "valid"
}

func newJoinTokenRevoke() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "revoke ID|TOKEN",
		Short: "Revoke a join token",
		Long: `Revoke a join token, given by the ID that "join-token list" shows or by its full
text. Nodes that have already joined with it stay members: see "holdfast
operator lockout".`,
		Example: `  holdfast operator join-token revoke "$HOLDFAST_JOIN_TOKEN"`,
		Args:    cliutil.Args(1, 1),
	}
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		id := args[0]
		token, err := pki.ParseToken(id)
		if err == nil {
			if err := checkTokenAuthority(cmd, c, token); err != nil {
				return err
			}
			record := token.Record()
			id, record.Revoked = record.ID, true
			_, err = c.RecordJoinToken(cmd.Context(), record)
		} else {
			_, err = c.RevokeJoinToken(cmd.Context(), id)
		}
		if err != nil {
			return err
		}
		return conn.Line(cmd, struct{ Revoked string }{id}, "Revoked join token %s.", id)
	})
}

// checkTokenAuthority objects to recording a join token in a cluster that would not accept it.
func checkTokenAuthority(cmd *cobra.Command, c *client.Client, token pki.JoinToken) error {
	status, _, err := c.ReplicaStatus(cmd.Context())
	if err != nil || (status.TLS != nil && slices.Contains(status.TLS.Authorities, token.Authority)) {
		return nil // A revocation must not depend on this read.
	}
	return problem.New("check --http-addr",
		"this cluster does not use the join token's CA, so the command has no effect on the cluster that does")
}
