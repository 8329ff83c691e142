package aclcmd

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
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
	var yes, force bool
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
	cmd.Flags().BoolVar(&yes, "yes", false, cliutil.YesHelp)
	cmd.Flags().BoolVar(&force, "force", false, "set the mode even if older edges cannot enforce it; they then get no more updates")
	cmd.Flags().Bool("allow-wider", false, "confirm relaxing the mode although mirrors copy keys to this cluster")
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) (err error) {
		var result struct{ Mode command.ACLMode }
		if len(args) == 0 {
			if result.Mode, _, err = c.ACLMode(cmd.Context()); err != nil {
				return err
			}
			return conn.Line(cmd, result, "%s", result.Mode)
		}
		if result.Mode = command.ACLMode(args[0]); !result.Mode.Valid() {
			return problem.New("use off, allow or deny", "%.40q is not an ACL mode", args[0])
		}
		edges, _, _ := c.Edges(cmd.Context(), client.EdgeFilter{}) // warnOfOldACLMode reports a failure
		if err := checkEdgesEnforce(edges.Edges, result.Mode, force, cliutil.Warner(cmd)); err != nil {
			return err
		}
		if err := checkMirroredExposure(cmd, c, result.Mode); err != nil {
			return err
		}
		// Repeating the strictest mode needs no confirmation. It is still written, because the read may be stale.
		if !yes && result.Mode == command.ACLDeny {
			current, _, err := c.ACLMode(cmd.Context())
			yes = err == nil && current == command.ACLDeny
		}
		if err := cliutil.Confirm(cmd, yes, aclModeEffects[result.Mode]); err != nil {
			return err
		}
		if _, err := c.SetACLMode(cmd.Context(), result.Mode); err != nil {
			return err
		}
		warnOfOldACLMode(cmd, c)
		return conn.Line(cmd, result, "The cluster's ACL mode is %s. Each node follows it once it has received the change, unless its own flags are stricter.", result.Mode)
	})
}

// checkMirroredExposure requires --allow-wider to relax the mode of a mirror's target. The mirror has
// compared the modes only at its start.
func checkMirroredExposure(cmd *cobra.Command, c *client.Client, mode command.ACLMode) error {
	if mode == command.ACLDeny {
		return nil
	}
	var mirrors []command.MirrorStatus
	if err := guard.Read(cmd, "whether this cluster is the target of a mirror", func(ctx context.Context) error {
		current, _, err := c.ACLMode(ctx)
		if err == nil && mode.Compare(current) < 0 {
			mirrors, err = c.Mirrors(ctx)
		}
		return err
	}, "allow-wider"); err != nil || len(mirrors) == 0 {
		return err
	}
	hazard := fmt.Sprintf("a mirror keeps copying keys to %q, which would need no token here even if they do at their source", mirrors[0].Prefix)
	return cliutil.Guard(cmd, "allow-wider", hazard, "end the mirror and delete its keys first")
}

// checkEdgesEnforce requires --force if an edge is known to ignore the mode, and names those that may.
func checkEdgesEnforce(edges []command.Edge, mode command.ACLMode, force bool, warn func(string)) error {
	if !mode.Enforces() {
		return nil
	}
	var open, older []string
	for _, e := range edges {
		if e.IgnoresACLs() {
			open = append(open, e.Site+"/"+e.Name)
		} else if e.Older {
			older = append(older, e.Site+"/"+e.Name)
		}
	}
	if len(older) > 0 {
		warn(fmt.Sprintf("older edges follow only their own flags: %s; upgrade them, or check that they run with --acl --acl-default %s", cliutil.Some(older, cliutil.NodesShown), mode))
	}
	if len(open) == 0 {
		return nil
	}
	hazard := "older edges without --acl keep serving their keys to anyone, and get no more updates once the mode is set: " + cliutil.Some(open, cliutil.NodesShown)
	if !force {
		return problem.New("upgrade them or restart them with --acl, or confirm with --force", "the mode was not set, because %s", hazard)
	}
	warn(hazard)
	return nil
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
			if s.State == "unreachable" || s.State == "unknown" {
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
