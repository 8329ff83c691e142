package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/security/acl"
)

// keyLister returns the full names of the keys that a command copies.
type keyLister func(context.Context) ([]string, error)

// copiedKeys returns a keyLister for the key from or, with recurse, for all keys that start with it.
func copiedKeys(c *client.Client, from string, recurse bool) keyLister {
	return func(ctx context.Context) (keys []string, err error) {
		if keys = []string{strings.TrimLeft(from, "/")}; recurse {
			keys, _, err = c.Keys(ctx, keys[0], "", client.Consistent())
		}
		return keys, err
	}
}

// checkDenyRules requires --allow-wider if a policy, a role or a token is denied a key, but may read its copy.
// That check needs a token that can read the policies. It also calls checkPublished if protected is set, which
// means that the keys are stored in this cluster, or come from one with ACLs.
func checkDenyRules(cmd *cobra.Command, c *client.Client, from, to string, list keyLister, protected bool) error {
	if allSet(cmd, "allow-wider") {
		return nil
	}
	if protected {
		if err := checkPublished(cmd, c, from, to, list); err != nil {
			return err
		}
	}
	var hazard string
	if err := readForGuard(cmd, "the deny rules of the ACL policies", func(ctx context.Context) (err error) {
		hazard, err = escapedDenyRule(ctx, c, strings.TrimLeft(from, "/"), strings.TrimLeft(to, "/"), list)
		return err
	}, "allow-wider"); err != nil || hazard == "" {
		return err
	}
	return cliutil.Guard(cmd, "allow-wider", hazard, "add a deny rule for the target first")
}

// checkPublished requires --allow-wider if reading a key needs a token, but reading its copy does not.
func checkPublished(cmd *cobra.Command, c *client.Client, from, to string, list keyLister) error {
	var hazard string
	if err := readForGuard(cmd, "which keys can be read without a token", func(ctx context.Context) (err error) {
		hazard, err = publishedKey(ctx, c, strings.TrimLeft(from, "/"), strings.TrimLeft(to, "/"), list)
		return err
	}, "allow-wider"); err != nil || hazard == "" {
		return err
	}
	return cliutil.Guard(cmd, "allow-wider", hazard, "check the target")
}

// publishedKey describes the first key to which checkPublished objects, or returns "".
func publishedKey(ctx context.Context, c *client.Client, from, to string, list keyLister) (string, error) {
	read := func(resource, name string) client.Permission {
		return client.Permission{Resource: resource, Access: "read", Segment: name}
	}
	trees, _, err := c.Authorize(ctx, client.Anonymous, read("key_prefix", from), read("key_prefix", to))
	if err != nil || len(trees) != 2 || trees[0].Allow || !trees[1].Allow && !trees[1].Partly {
		return "", err
	}
	keys, err := list(ctx)
	if err != nil {
		return "", err
	}
	const batchBytes = 32 << 10 // A node accepts this much even if every character is escaped.
	for len(keys) > 0 {
		var asked []client.Permission
		for size := 0; size < batchBytes && len(keys) > 0; keys = keys[1:] {
			asked = append(asked, read("key", keys[0]), read("key", to+strings.TrimPrefix(keys[0], from)))
			size += 2*len(keys[0]) + len(to) + 16
		}
		decisions, _, err := c.Authorize(ctx, client.Anonymous, asked...)
		if err != nil {
			return "", err
		}
		for ; len(decisions) >= 2; decisions = decisions[2:] {
			if source, target := decisions[0], decisions[1]; !source.Allow && target.Allow {
				return fmt.Sprintf("%q is protected, but its copy %q can be read without a token", source.Segment, target.Segment), nil
			}
		}
	}
	return "", nil
}

// renamedTargets returns the targets at which a job gives other names to keys of this cluster, or of a file.
func renamedTargets(spec *command.JobSpec) []command.Endpoint {
	return slices.DeleteFunc(slices.Clone(spec.To), func(to command.Endpoint) bool {
		return spec.Kind == command.JobCompare || !spec.From.Local() || !to.Local() || to.Prefix == spec.From.Prefix
	})
}

// checkJobDenyRules calls checkDenyRules for those keys of list that a job selects.
func checkJobDenyRules(cmd *cobra.Command, c *client.Client, spec *command.JobSpec, list keyLister, protected bool) error {
	scope, named := command.Scope{Prefix: spec.From.Prefix, Except: spec.Except}, slices.Sorted(slices.Values(spec.Keys))
	selected := func(ctx context.Context) ([]string, error) {
		keys, err := list(ctx)
		return slices.DeleteFunc(keys, func(key string) bool {
			_, isNamed := slices.BinarySearch(named, strings.TrimPrefix(key, scope.Prefix))
			return !scope.Contains(key) || len(named) > 0 && !isNamed
		}), err
	}
	for _, to := range renamedTargets(spec) {
		if err := checkDenyRules(cmd, c, scope.Prefix, to.Prefix, selected, protected); err != nil {
			return err
		}
	}
	return nil
}

// checkDenyRules is like checkJobDenyRules for a task that runs in this process.
func (d *directTask) checkDenyRules() error {
	spec, list := d.Spec, d.fileKeys
	if spec.From = d.source; len(renamedTargets(&spec)) == 0 {
		return nil
	}
	c, err := d.flags.conn.Open()
	if err != nil {
		return err
	}
	if list == nil {
		list = copiedKeys(c, spec.From.Prefix, true)
	}
	if err = checkJobDenyRules(d.report.cmd, c, &spec, list, d.fileKeys == nil || d.flags.file.Mode.Enforces()); cannotConnect(err) {
		return nil // The task has connected with the TLS flags of its target, which c lacks.
	}
	return err
}

// escapedDenyRule describes the first key to which checkDenyRules objects, or returns "".
func escapedDenyRule(ctx context.Context, c *client.Client, from, to string, list keyLister) (string, error) {
	readers, err := deniedReaders(ctx, c, from)
	if err != nil || len(readers) == 0 {
		return "", err
	}
	keys, err := list(ctx)
	if err != nil {
		return "", err
	}
	byDefault := acl.Deny
	if mode, _, err := c.ACLMode(ctx); err != nil && !isUnreadable(err) {
		return "", err
	} else if mode == command.ACLAllow {
		byDefault = acl.Read
	}
	for _, r := range readers {
		// Only an explicit rule counts as denying the source.
		source, target := acl.New(r.rules, acl.Read), acl.New(r.rules, byDefault)
		for _, key := range keys {
			copied := to + strings.TrimPrefix(key, from)
			if !source.May(acl.Read, acl.Key, key) && strings.HasPrefix(copied, r.root) && target.May(acl.Read, acl.Key, copied) {
				return fmt.Sprintf("the rules of %s deny access to %q, but allow reading %q", r.name, key, copied), nil
			}
		}
	}
	return "", nil
}

// deniedReader is a policy, a role or a token, with the combined rules of its policies.
type deniedReader struct {
	name, root string
	rules      []acl.Rule
}

// deniedReaders returns a reader for each combination of policies that may deny a key under prefix.
func deniedReaders(ctx context.Context, c *client.Client, prefix string) (readers []deniedReader, err error) {
	rules, seen := map[string][]acl.Rule{}, map[string]bool{}
	add := func(name, root string, policies []client.Link) {
		r, combination := deniedReader{name: name, root: root}, root
		for _, p := range policies {
			r.rules, combination = append(r.rules, rules[p.ID]...), combination+" "+p.ID
		}
		if !seen[combination] && slices.ContainsFunc(r.rules, func(r acl.Rule) bool {
			return r.Resource == acl.Key && r.Access == acl.Deny && (strings.HasPrefix(r.Name, prefix) || strings.HasPrefix(prefix, r.Name))
		}) {
			readers, seen[combination] = append(readers, r), true
		}
	}
	policies, _, err := c.Policies(ctx)
	if err != nil {
		return nil, err
	}
	for _, p := range policies {
		if p, _, err = c.Policy(ctx, p.Name); err != nil && !isUnreadable(err) {
			return nil, err
		}
		rules[p.ID], _, _ = acl.Parse(p.Rules) // The node has validated them.
		add(fmt.Sprintf("policy %q", p.Name), "", []client.Link{{ID: p.ID}})
	}
	if len(readers) == 0 {
		return nil, nil
	}
	roles, _, err := c.Roles(ctx)
	if err != nil {
		return nil, err
	}
	ofRole := map[string][]client.Link{}
	for _, r := range roles {
		ofRole[r.ID] = r.Policies
		add(fmt.Sprintf("role %q", r.Name), "", r.Policies)
	}
	tokens, _, err := c.Tokens(ctx)
	for _, t := range tokens {
		for _, r := range t.Roles {
			t.Policies = append(t.Policies, ofRole[r.ID]...)
		}
		add("token "+t.AccessorID, t.Root, t.Policies)
	}
	return readers, err
}
