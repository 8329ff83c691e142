package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/security/acl"
)

// checkDenyRules requires --allow-wider if a policy denies a key, but grants its copy. It checks
// nothing if the token cannot read the policies.
func checkDenyRules(cmd *cobra.Command, c *client.Client, from, to string, recurse bool) error {
	if allSet(cmd, "allow-wider") {
		return nil
	}
	var hazard string
	if err := readForGuard(cmd, "the deny rules of the ACL policies", func(ctx context.Context) (err error) {
		hazard, err = escapedDenyRule(ctx, c, strings.TrimLeft(from, "/"), strings.TrimLeft(to, "/"), recurse)
		return err
	}, "allow-wider"); err != nil || hazard == "" {
		return err
	}
	return cliutil.Guard(cmd, "allow-wider", hazard, "add a deny rule for the target first")
}

// escapedDenyRule describes the first key to which checkDenyRules objects, or returns "".
func escapedDenyRule(ctx context.Context, c *client.Client, from, to string, recurse bool) (string, error) {
	policies, _, err := c.Policies(ctx)
	if err != nil {
		return "", err
	}
	keys, listed := []string{from}, !recurse
	for _, p := range policies {
		if acl.IsBuiltin(p.ID) {
			continue
		}
		if p, _, err = c.Policy(ctx, p.Name); err != nil && !isUnreadable(err) {
			return "", err
		}
		rules, _, _ := acl.Parse(p.Rules) // The node has validated them.
		if !slices.ContainsFunc(rules, func(r acl.Rule) bool {
			return r.Resource == acl.Key && r.Access == acl.Deny && (strings.HasPrefix(r.Name, from) || strings.HasPrefix(from, r.Name))
		}) {
			continue
		}
		if !listed {
			if keys, _, err = c.Keys(ctx, from, "", client.Consistent()); err != nil {
				return "", err
			}
			listed = true
		}
		// With these defaults, only an explicit rule denies the source or grants the target.
		source, target := acl.New(rules, acl.Read), acl.New(rules, acl.Deny)
		for _, key := range keys {
			if copied := to + strings.TrimPrefix(key, from); !source.May(acl.Read, acl.Key, key) && target.May(acl.Read, acl.Key, copied) {
				return fmt.Sprintf("the policy %q denies access to %q, but lets its tokens read %q", p.Name, key, copied), nil
			}
		}
	}
	return "", nil
}
