package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/security/acl"
)

// This file has the checks for a change of ACLs that grants more than its user probably meant. They
// skip the records that they cannot read, because the write itself reports the cause.

const anonymousManagementHelp = `confirm giving acl = "write" to the anonymous token`

// checkAnonymousToken asks for a confirmation if t is the anonymous token and may manage ACLs.
func checkAnonymousToken(cmd *cobra.Command, c *client.Client, t client.Token) error {
	relinked := cmd.Flags().Changed("policy") || cmd.Flags().Changed("role")
	if relinked && t.AccessorID == client.Anonymous && anyManagesACLs(cmd, c, policiesOf(cmd, c, t)) {
		return confirmAnonymousManagement(cmd)
	}
	return nil
}

// checkAnonymousRole asks for a confirmation if r lets the anonymous token manage ACLs.
func checkAnonymousRole(cmd *cobra.Command, c *client.Client, r client.Role) error {
	anonymous, _, _ := c.Token(cmd.Context(), client.Anonymous, client.Consistent())
	if hasLink(anonymous.Roles, r.Name) && anyManagesACLs(cmd, c, r.Policies) {
		return confirmAnonymousManagement(cmd)
	}
	return nil
}

// checkPolicyGrants asks for a confirmation if p grants other keys through a missing slash or an
// ineffective deny rule, or lets the anonymous token manage ACLs.
func checkPolicyGrants(cmd *cobra.Command, c *client.Client, p client.Policy) error {
	rules, _, _ := acl.Parse(p.Rules)
	for _, r := range rules {
		if err := checkDenyRule(cmd, r, rules); err != nil {
			return err
		}
		if r.Resource == acl.Key && r.Prefix && r.Access >= acl.Read {
			if err := checkMissingSlash(cmd, c, r.Name, "allow-wider"); err != nil {
				return err
			}
		}
	}
	if !slices.ContainsFunc(rules, managesACLs) {
		return nil
	}
	anonymous, _, _ := c.Token(cmd.Context(), client.Anonymous, client.Consistent())
	if hasLink(policiesOf(cmd, c, anonymous), p.Name) {
		return confirmAnonymousManagement(cmd)
	}
	return nil
}

// checkDenyRule asks for a confirmation if r looks as if it denied a prefix, but matches only a literal name.
func checkDenyRule(cmd *cobra.Command, r acl.Rule, rules []acl.Rule) error {
	if r.Resource != acl.Key || r.Access != acl.Deny {
		return nil
	}
	prefix, _, hasStar := strings.Cut(r.Name, "*")
	remedy := fmt.Sprintf("write key_prefix %q", prefix)
	isPrefixRule := func(o acl.Rule) bool { return o.Resource == acl.Key && o.Prefix && o.Name == prefix }
	switch {
	case hasStar:
		return cliutil.Guard(cmd, "allow-wider", fmt.Sprintf(`the deny rule for %q protects only keys with a literal "*" in their name`, r.Name), remedy)
	case !lacksSlash(prefix) && !slices.ContainsFunc(rules, isPrefixRule):
		return cliutil.Guard(cmd, "allow-wider", fmt.Sprintf("the deny rule key %q does not protect the keys under that prefix", r.Name), remedy)
	}
	return nil
}

func confirmAnonymousManagement(cmd *cobra.Command) error {
	return cliutil.Guard(cmd, "allow-wider",
		`this gives the anonymous token acl = "write", so a client without a token can create tokens and read every key`, "use a narrower policy")
}

// policiesOf returns the policies of a token, including those of its roles.
func policiesOf(cmd *cobra.Command, c *client.Client, t client.Token) []client.Link {
	all := slices.Clone(t.Policies)
	for _, link := range t.Roles {
		role, _, _ := c.Role(cmd.Context(), link.Name, client.Consistent())
		all = append(all, role.Policies...)
	}
	return all
}

func anyManagesACLs(cmd *cobra.Command, c *client.Client, policies []client.Link) bool {
	return slices.ContainsFunc(policies, func(link client.Link) bool {
		p, _, _ := c.Policy(cmd.Context(), link.Name, client.Consistent())
		rules, _, _ := acl.Parse(p.Rules)
		return slices.ContainsFunc(rules, managesACLs)
	})
}

func managesACLs(r acl.Rule) bool { return r.Resource == acl.ACL && r.Access == acl.Write }

func hasLink(links []client.Link, name string) bool {
	return slices.ContainsFunc(links, func(link client.Link) bool { return link.Name == name })
}
