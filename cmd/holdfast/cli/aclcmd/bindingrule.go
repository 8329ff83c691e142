package aclcmd

import (
	"cmp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

func newACLBindingRule() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "binding-rule",
		Short: "Manage binding rules, which decide what a login may do",
	}
	create := &cobra.Command{
		Use:   "create --method NAME --bind-type TYPE --bind-name NAME",
		Short: "Create a binding rule",
		Long: `Create a rule that gives a role, a policy or a root prefix to the logins that
match --selector. --bind-name may contain claims as ${value.NAME}. If an auth
method has a rule of type root, it denies the logins that get no root prefix.`,
		Example: `  holdfast acl binding-rule create --method k8s \
    --bind-type root --bind-name '${value.namespace}/'
  holdfast acl binding-rule create --method k8s --bind-type policy \
    --bind-name team-a --selector 'value.namespace == "team-a"'
  holdfast acl binding-rule create --method ci --bind-type policy \
    --bind-name deploy --selector 'value.repository == "acme/shop"'`,
	}
	method := create.Flags().String("method", "", "`name` of the auth method that the rule belongs to")
	update := &cobra.Command{
		Use:     "update ID",
		Short:   "Change a binding rule",
		Long:    `Change the given settings of a binding rule. Existing tokens are not changed.`,
		Example: `  holdfast acl binding-rule update "$ID" --selector '"ops" in list.groups'`,
		Args:    cliutil.Args(1, 1),
	}
	return cliutil.Group(cmd, newBindingWrite(create, method), newBindingList(), newBindingRead(), newBindingWrite(update, new(string)), newBindingDelete())
}

// newBindingWrite completes a command that updates the rule in its argument or, if it has no
// argument, creates a rule for the given method.
func newBindingWrite(cmd *cobra.Command, method *string) *cobra.Command {
	fs := cmd.Flags()
	review.AddFlags(cmd)
	description := fs.String("description", "", "description of the rule")
	selector := fs.String("selector", "", "`expression` that the claims must match (default: every login matches)")
	bindType := fs.String("bind-type", "", "`type` of the rule: role, policy or root")
	bindName := fs.String("bind-name", "", "`name` of the role or the policy, or the root prefix")

	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) (err error) {
		b, done := client.BindingRule{AuthMethod: *method}, "created"
		if len(args) > 0 {
			if b, _, err = c.BindingRule(cmd.Context(), args[0], client.Consistent()); err != nil {
				return err
			}
			done = "updated"
		} else if *method == "" || *bindType == "" || *bindName == "" {
			return problem.New("specify all three", "--method, --bind-type or --bind-name is missing")
		}

		cliutil.SetIfGiven(cmd, "description", &b.Description, *description)
		cliutil.SetIfGiven(cmd, "selector", &b.Selector, *selector)
		cliutil.SetIfGiven(cmd, "bind-type", &b.BindType, *bindType)
		cliutil.SetIfGiven(cmd, "bind-name", &b.BindName, *bindName)

		if err := warnOfMissingBinding(cmd, c, b); err != nil {
			return err
		}

		if b, _, err = putChecked(cmd, c.PutBindingRule, b); err != nil {
			return err
		}
		if b.Warning != "" {
			cliutil.Warner(cmd)(b.Warning)
		}
		return conn.Line(cmd, b, "%s binding rule %s", done, b.ID)
	})
}

func newBindingList() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List binding rules",
		Example: `  holdfast acl binding-rule list --method k8s`,
	}
	method := cmd.Flags().String("method", "", "list only the rules of the auth method with this `name`")
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		all, _, err := c.BindingRules(cmd.Context(), *method)
		if err != nil {
			return err
		}
		rows := [][]string{{"ID", "METHOD", "TYPE", "NAME", "SELECTOR"}}
		for _, b := range all {
			rows = append(rows, []string{b.ID, b.AuthMethod, b.BindType, b.BindName, b.Selector})
		}
		return display.WideTable(cmd, conn, all, rows, 0)
	})
}

func newBindingRead() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "read ID",
		Short:   "Show a binding rule",
		Example: `  holdfast acl binding-rule read "$ID"`,
		Args:    cliutil.Args(1, 1),
	}
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		b, _, err := c.BindingRule(cmd.Context(), args[0])
		if err != nil {
			return err
		}
		return conn.Table(cmd, b, [][]string{
			{"ID", b.ID}, {"Auth method", b.AuthMethod}, {"Description", b.Description},
			{"Selector", cmp.Or(b.Selector, "every login")}, {"Bind type", b.BindType}, {"Bind name", b.BindName},
		})
	})
}

func newBindingDelete() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "delete ID",
		Short:   "Delete a binding rule",
		Long:    `Delete a binding rule. Existing tokens keep their permissions until they expire.`,
		Example: `  holdfast acl binding-rule delete "$ID"`,
		Args:    cliutil.Args(1, 1),
	}
	cmd.Flags().Bool("yes", false, cliutil.YesHelp)
	review.AddFlags(cmd)
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		return confirmAndDelete(cmd, conn, "delete the binding rule "+cliutil.Printable(args[0]), "binding rule "+args[0], c.DeleteBindingRule, args[0])
	})
}

// warnOfMissingBinding warns if b names a role or a policy that does not exist. It skips a name that depends on claims.
func warnOfMissingBinding(cmd *cobra.Command, c *client.Client, b client.BindingRule) (err error) {
	found := true
	switch {
	case strings.Contains(b.BindName, "${"):
	case b.BindType == "policy":
		_, found, err = findByName(cmd, c.Policy, b.BindName)
	case b.BindType == "role":
		_, found, err = findByName(cmd, c.Role, b.BindName)
	}
	if err == nil && !found {
		cliutil.Warnf(cmd, "a binding rule of auth method %s names the %s %q, which does not exist; check --bind-name",
			b.AuthMethod, b.BindType, b.BindName)
	}
	return err
}
