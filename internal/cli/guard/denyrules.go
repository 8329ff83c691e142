package guard

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

// authorizeBytes limits the names in a request. A node accepts this much even if every character is escaped.
const authorizeBytes = 32 << 10

// KeyLister returns the full names of the keys that a command copies.
type KeyLister func(context.Context) ([]string, error)

// CopiedKeys returns a KeyLister for the key from or, with recurse, for all keys that start with it.
func CopiedKeys(c *client.Client, from string, recurse bool) KeyLister {
	return func(ctx context.Context) (keys []string, err error) {
		if keys = []string{strings.TrimLeft(from, "/")}; recurse {
			keys, _, err = c.Keys(ctx, keys[0], "", client.Consistent())
		}
		return keys, err
	}
}

// CheckDenyRules requires --allow-wider if a policy, a role or a token is denied a key, but may read its copy.
// It also calls CheckPublished if protected is set, which
// means that the keys are stored in this cluster, or come from one with ACLs.
func CheckDenyRules(cmd *cobra.Command, c *client.Client, from, to string, list KeyLister, protected bool) error {
	if cliutil.AllSet(cmd, "allow-wider") {
		return nil
	}
	if protected {
		if err := CheckPublished(cmd, c, from, to, list, true); err != nil {
			return err
		}
	}
	hazard, advice := "", "add a deny rule for the target first"
	if err := Read(cmd, "the deny rules of the ACL policies", func(ctx context.Context) (err error) {
		hazard, err = EscapedDenyRule(ctx, c, strings.TrimLeft(from, "/"), strings.TrimLeft(to, "/"), list)
		if errors.Is(err, command.ErrNotOnEdge) {
			hazard, advice = "an edge cannot check whether the copied keys leave a deny rule", "send the command to a voter or a learner"
			return nil
		}
		if command.ReasonOf(err) == command.ReasonUnknownField {
			cliutil.Warner(cmd)("the node is too old to check whether the copied keys leave a deny rule")
		}
		return err
	}, "allow-wider"); err != nil || hazard == "" {
		return err
	}
	return cliutil.Guard(cmd, "allow-wider", hazard, advice)
}

// CheckPublished requires --allow-wider if reading a key needs a token, but reading its copy does not.
// Unless local is set, the keys come from another cluster, and all count as protected.
func CheckPublished(cmd *cobra.Command, c *client.Client, from, to string, list KeyLister, local bool) error {
	var hazard string
	if err := Read(cmd, "which keys can be read without a token", func(ctx context.Context) (err error) {
		hazard, err = publishedKey(ctx, c, local, strings.TrimLeft(from, "/"), strings.TrimLeft(to, "/"), list)
		return err
	}, "allow-wider"); err != nil || hazard == "" {
		return err
	}
	return cliutil.Guard(cmd, "allow-wider", hazard, "check the target")
}

// publishedKey describes the first key to which CheckPublished objects, or returns "".
func publishedKey(ctx context.Context, c *client.Client, local bool, from, to string, list KeyLister) (string, error) {
	read := func(resource, name string) client.Permission {
		return client.Permission{Resource: resource, Access: "read", Segment: name}
	}
	trees, _, err := c.Authorize(ctx, client.Anonymous, read("key_prefix", from), read("key_prefix", to))
	if err != nil || len(trees) != 2 || local && trees[0].Allow || !trees[1].Allow && !trees[1].Partly {
		return "", err
	}
	keys, err := list(ctx)
	if err != nil {
		return "", err
	}
	for len(keys) > 0 {
		var asked []client.Permission
		for size := 0; size < authorizeBytes && len(keys) > 0; keys = keys[1:] {
			asked = append(asked, read("key", keys[0]), read("key", to+strings.TrimPrefix(keys[0], from)))
			size += 2*len(keys[0]) + len(to) + 16
		}
		decisions, _, err := c.Authorize(ctx, client.Anonymous, asked...)
		if err != nil {
			return "", err
		}
		for ; len(decisions) >= 2; decisions = decisions[2:] {
			if source, target := decisions[0], decisions[1]; (!local || !source.Allow) && target.Allow {
				return fmt.Sprintf("%q is protected, but its copy %q can be read without a token", source.Segment, target.Segment), nil
			}
		}
	}
	return "", nil
}

// EscapedDenyRule describes the first key to which CheckDenyRules objects, or returns "".
func EscapedDenyRule(ctx context.Context, c *client.Client, from, to string, list KeyLister) (string, error) {
	decisions, _, err := c.AuthorizeCopy(ctx, from, to)
	if err != nil || len(decisions) != 1 || decisions[0].ExposedTo == "" {
		return "", err
	}
	keys, err := list(ctx)
	for err == nil && len(keys) > 0 {
		n := 0
		for size := 0; size < authorizeBytes && n < len(keys); n++ {
			size += len(keys[n]) + 8
		}
		decisions, _, err = c.AuthorizeCopy(ctx, from, to, keys[:n]...)
		for i, key := range keys[:n] {
			if len(decisions) > n && decisions[i+1].ExposedTo != "" {
				return fmt.Sprintf("the rules of %s deny access to %q, but allow reading %q", decisions[i+1].ExposedTo, key, to+strings.TrimPrefix(key, from)), nil
			}
		}
		keys = keys[n:]
	}
	return "", err
}
