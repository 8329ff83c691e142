package aclcmd

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// aclModeEffects describes each ACL mode as an action.
var aclModeEffects = map[command.ACLMode]string{
	command.ACLOff:   "let every client read and write all keys without a token",
	command.ACLAllow: "allow every request that no ACL rule matches, also without a token",
	command.ACLDeny:  "reject every request that no ACL rule allows",
}

func newACLMode() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "mode [off|allow|deny]",
		Short: "Show or change whether the cluster enforces ACLs",
		Long: `Show or change the cluster's ACL mode. Every node enforces this mode, even if it
was started without --acl. "allow" and "deny" say how requests are treated that
no rule matches.

A change needs a token with acl write permission, even while ACLs are off. A
node whose own flags are stricter keeps following them, so restart the nodes
without --acl before you relax the mode.`,
		Example: `  holdfast acl mode
  holdfast acl mode deny --yes`,
		Args:      cliutil.Args(0, 1),
		ValidArgs: []string{"off", "allow", "deny"},
	}
	cmd.Flags().Bool("yes", false, cliutil.YesHelp)
	review.AddFlags(cmd)
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) (err error) {
		var result struct{ Mode command.ACLMode }
		if len(args) == 0 {
			if result.Mode, _, err = c.ACLMode(cmd.Context()); err != nil {
				return err
			}
			return conn.Line(cmd, result, "%s", result.Mode)
		}
		result.Mode = command.ACLMode(args[0])
		if !result.Mode.Valid() {
			return problem.New("use off, allow or deny", "%.40q is not an ACL mode", args[0])
		}
		if err := setACLMode(cmd, c, result.Mode); err != nil {
			return err
		}
		warnOfOldACLMode(cmd, c)
		return conn.Line(cmd, result,
			"The cluster's ACL mode is %s. Each node follows it once it has received the change, unless its own flags are stricter.", result.Mode)
	})
}

// setACLMode changes the mode once the user has accepted that and its effects.
func setACLMode(cmd *cobra.Command, c *client.Client, mode command.ACLMode) error {
	action := aclModeEffects[mode]
	// Repeating the strictest mode needs no confirmation. It is still written, because the read may be stale.
	if current, _, _ := c.ACLMode(cmd.Context()); mode == command.ACLDeny && current == mode {
		action = ""
	}
	return review.Run(cmd, action, func(ctx context.Context) error { _, err := c.SetACLMode(ctx, mode); return err })
}

// warnOfOldACLMode names the members and edges that cannot receive or store a change of the mode.
func warnOfOldACLMode(cmd *cobra.Command, c *client.Client) {
	warn := cliutil.Warner(cmd)
	sites, _, sitesErr := c.Sites(cmd.Context())
	edges, _, edgesErr := c.Edges(cmd.Context(), client.EdgeFilter{})
	if err := cmp.Or(sitesErr, edgesErr); err != nil {
		warn(fmt.Sprintf("cannot check for unreachable nodes, which keep their previous ACL mode: %v", err))
	}
	for _, text := range oldACLModeWarnings(sites, edges.Edges) {
		warn(text)
	}
}

func oldACLModeWarnings(sites []command.Site, edges []command.Edge) (warnings []string) {
	var unreachable, unwritable []string
	for _, site := range sites {
		for _, s := range site.Servers {
			if s.State == command.ReplicaUnreachable || s.State == command.ReplicaUnknown {
				unreachable = append(unreachable, site.Name+"/"+s.Name)
			} else if s.Disk == command.DiskFailed || s.Disk == command.DiskStalled {
				unwritable = append(unwritable, site.Name+"/"+s.Name)
			}
		}
	}
	for _, e := range edges {
		if !e.Connected() {
			unreachable = append(unreachable, e.Site+"/"+e.Name)
		} else if e.CannotWrite() {
			unwritable = append(unwritable, e.Site+"/"+e.Name)
		}
	}
	if len(unreachable) > 0 {
		warnings = append(warnings, fmt.Sprintf("%s may still serve clients with the previous ACL mode: %s; check holdfast nodes",
			units.Plural(len(unreachable), "unreachable node"), cliutil.Some(unreachable, cliutil.NodesShown)))
	}
	if len(unwritable) > 0 {
		warnings = append(warnings, fmt.Sprintf("%s cannot write to disk, and may return to the previous ACL mode after a restart without a link: %s; repair the disk, or stop the node",
			units.Plural(len(unwritable), "node"), cliutil.Some(unwritable, cliutil.NodesShown)))
	}
	return warnings
}
