package aclcmd

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
)

func newACLPolicy() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "policy",
		Short: "Manage ACL policies",
	}
	return cliutil.Group(cmd, newPolicyList(), newPolicyRead(), newPolicyPut(), newPolicyDelete())
}

func newPolicyList() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List ACL policies",
		Example: `  holdfast acl policy list`,
	}
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		all, _, err := c.Policies(cmd.Context())
		if err != nil {
			return err
		}
		rows := [][]string{{"NAME", "ID", "DESCRIPTION"}}
		for _, p := range all {
			rows = append(rows, []string{p.Name, p.ID, p.Description})
		}
		return display.WideTable(cmd, conn, all, rows, 0)
	})
}

func newPolicyRead() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "read NAME",
		Short:   "Print the rules of a policy",
		Example: `  holdfast acl policy read app-write`,
		Args:    cliutil.Args(1, 1),
	}
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		p, _, err := c.Policy(cmd.Context(), args[0])
		if err != nil {
			return err
		}
		for _, w := range p.Warnings {
			cmd.PrintErrln("warning: " + w)
		}
		return conn.LineTo(cliutil.DataOutput(cmd), p, "%s", p.Rules)
	})
}

func newPolicyPut() *cobra.Command {
	var conn cliutil.Conn
	var description string
	cmd := &cobra.Command{
		Use:   "put NAME FILE",
		Short: "Create or update a policy from a rules file",
		Long: `Create or update a policy from the rules in FILE, or from standard input if FILE
is "-". Rules use Consul's syntax, in HCL or JSON. The longest match wins:

  key_prefix "app/"        { policy = "write" }
  key_prefix "app/secret/" { policy = "deny" }
  session_prefix ""        { policy = "write" }
  operator = "read"`,
		Example: `  holdfast acl policy put app-write app-write.hcl
  echo 'operator = "read"' | holdfast acl policy put monitoring -`,
		Args: cliutil.Args(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			rules, err := readRules(cmd, args[1])
			if err != nil {
				return err
			}
			c, err := conn.Open()
			if err != nil {
				return err
			}

			p, found, err := findByName(cmd, c.Policy, args[0])
			if err != nil {
				return err
			}
			p.Name, p.Rules = args[0], rules
			cliutil.SetIfGiven(cmd, "description", &p.Description, description)
			if p, _, err = putChecked(cmd, c.PutPolicy, p); err != nil {
				return err
			}

			for _, w := range p.Warnings {
				cmd.PrintErrln(w)
			}
			if strings.Contains(p.Rules, "deny") {
				warnOfMirroredSecrets(cmd, c)
			}

			done := "created"
			if found {
				done = "updated"
			}
			return conn.Line(cmd, p, "%s policy %s", done, p.Name)
		},
	}

	cmd.Flags().StringVar(&description, "description", "", "description of the policy")
	review.AddFlags(cmd)
	conn.Add(cmd)
	return cmd
}

// findByName looks up a policy or a role. A missing one is not an error.
func findByName[T any](
	cmd *cobra.Command, get func(context.Context, string, ...client.ReadOption) (T, client.Meta, error), name string,
) (record T, found bool, err error) {
	record, _, err = get(cmd.Context(), name, client.Consistent())
	if command.ReasonOf(err) == command.ReasonNoSuchRecord {
		return record, false, nil
	}
	return record, err == nil, err
}

func newPolicyDelete() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "delete NAME",
		Short:   "Delete a policy",
		Long:    `Delete a policy. Tokens that use it stay valid, but lose its permissions.`,
		Example: `  holdfast acl policy delete app-write`,
		Args:    cliutil.Args(1, 1),
	}
	cmd.Flags().Bool("yes", false, cliutil.YesHelp)
	review.AddFlags(cmd)
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		p, _, err := c.Policy(cmd.Context(), args[0], client.Consistent())
		if err != nil {
			return err
		}
		return confirmAndDelete(cmd, conn, "delete the policy "+cliutil.Printable(p.Name), "policy "+args[0], c.DeletePolicy, p.ID)
	})
}

func newACLRole() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "role",
		Short: "Manage ACL roles, which are named sets of policies",
	}
	return cliutil.Group(cmd, newRoleList(), newRolePut(), newRoleDelete())
}

func newRoleList() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List ACL roles",
		Example: `  holdfast acl role list`,
	}
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		all, _, err := c.Roles(cmd.Context())
		if err != nil {
			return err
		}
		rows := [][]string{{"NAME", "ID", "POLICIES", "DESCRIPTION"}}
		for _, r := range all {
			rows = append(rows, []string{r.Name, r.ID, linkNames(r.Policies), r.Description})
		}
		return display.WideTable(cmd, conn, all, rows, 0)
	})
}

func newRolePut() *cobra.Command {
	var description string
	var policies []string
	cmd := &cobra.Command{
		Use:     "put NAME --policy NAME,...",
		Short:   "Create or update a role",
		Example: `  holdfast acl role put ops --policy app-write,monitoring`,
		Args:    cliutil.Args(1, 1),
	}
	cmd.Flags().StringVar(&description, "description", "", "description of the role")
	cmd.Flags().StringSliceVar(&policies, "policy", nil, "policies of the role, by name (comma-separated or repeated)")
	review.AddFlags(cmd)
	cliutil.AddAllowClearing(cmd)
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		r, found, err := findByName(cmd, c.Role, args[0])
		if err != nil {
			return err
		}
		r.Name = args[0]
		done := "created"
		if found {
			done = "updated"
		}
		cliutil.SetIfGiven(cmd, "description", &r.Description, description)
		cliutil.SetIfGiven(cmd, "policy", &r.Policies, linksByName(policies))
		if r, _, err = putChecked(cmd, c.PutRole, r); err != nil {
			return err
		}
		return conn.Line(cmd, r, "%s role %s", done, r.Name)
	})
}

func newRoleDelete() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "delete NAME",
		Short:   "Delete a role",
		Long:    `Delete a role. Tokens that use it stay valid, but lose its permissions.`,
		Example: `  holdfast acl role delete ops`,
		Args:    cliutil.Args(1, 1),
	}
	cmd.Flags().Bool("yes", false, cliutil.YesHelp)
	review.AddFlags(cmd)
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		r, _, err := c.Role(cmd.Context(), args[0], client.Consistent())
		if err != nil {
			return err
		}
		return confirmAndDelete(cmd, conn, "delete the role "+cliutil.Printable(r.Name), "role "+args[0], c.DeleteRole, r.ID)
	})
}
