package operatorcmd

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
)

func newLostSecurity() *cobra.Command {
	var acknowledge bool
	cmd := &cobra.Command{
		Use:   "lost-security",
		Short: "List the security changes that a recovery has lost",
		Long: `List the ACL records, lockouts, join tokens, site policies and labels of which
a learner or an edge had another version before a promotion or a disk revert. A
listed token may have been deleted, and is valid again. Repeat the changes,
and then acknowledge the list. Until then, holdfast doctor fails.

The leader repeats token deletions and lockouts only if a node that could be a
voter reports them, because a stolen edge or learner could forge its report.
A site that was read-only stays so until you set that again or acknowledge.`,
		Example: `  holdfast operator lost-security
  holdfast operator lost-security --acknowledge`,
		Args: cliutil.Args(0, 0),
	}
	cmd.Flags().BoolVar(&acknowledge, "acknowledge", false, "accept the listed records as they are now, and empty the list")
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		lost, _, err := c.LostSecurity(cmd.Context())
		if err == nil && acknowledge {
			_, err = c.AcknowledgeLostSecurity(cmd.Context(), lost.Index)
		}
		if err != nil {
			return err
		}
		if len(lost.Records) == 0 && !lost.Truncated {
			return conn.Line(cmd, lost, "no lost security changes are listed")
		}
		limits := "--acknowledge lifts the kept write limits of: "
		text := "a promotion or a disk revert may have lost changes of:"
		if acknowledge {
			text, limits = "acknowledged the lost changes of:", "lifted the kept write limits of: "
		}
		for _, r := range lost.Records {
			text += "\n  " + r.Description
		}
		if lost.Truncated {
			text += "\n  further records, which the leader has logged"
		}
		if len(lost.WriteLimited) > 0 {
			text += "\n" + limits + strings.Join(lost.WriteLimited, ", ")
		}
		return conn.Line(cmd, lost, "%s", text)
	})
}
