package aclcmd

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/document"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// maxPolicyLabel is the length of the part of a generated policy name that shows its prefix.
const maxPolicyLabel = 60

// grantFlags give a new token access to prefixes, without a policy that the user has to write.
type grantFlags struct {
	read, write []string
	sessions    bool
}

func (f *grantFlags) add(cmd *cobra.Command) {
	fs := cmd.Flags()
	fs.StringArrayVar(&f.read, "read-prefix", nil, "key `prefix` that the token may only read, even within a --write-prefix; may be repeated")
	fs.StringArrayVar(&f.write, "write-prefix", nil, "key `prefix` that the token may read and write; may be repeated")
	fs.BoolVar(&f.sessions, "sessions", false, "let the token create and destroy sessions; locks need this")
}

// policies returns the policies that the flags stand for, for a token with the given root.
func (f *grantFlags) policies(cmd *cobra.Command, c *client.Client, root string) (all []client.Policy, err error) {
	for i, access := range []string{"read", "write"} {
		for _, prefix := range [][]string{f.read, f.write}[i] {
			switch {
			case prefix == "/":
				return nil, problem.New(`to grant access to all keys, attach a policy with a key_prefix "" rule`,
					"--%s-prefix cannot be the whole store", access)
			case strings.HasPrefix(prefix, "/"):
				return nil, problem.New("remove the leading slash", "--%s-prefix %q must not begin with a slash", access, prefix)
			case !strings.HasPrefix(prefix, root):
				return nil, problem.New("write the whole prefix, as in "+root+prefix, "--%s-prefix %q is outside --root %q", access, prefix, root)
			case review.Allowed(cmd).Has(command.EffectExpose):
			case strings.Contains(prefix, "*"):
				return nil, problem.New("remove the *, or give --allow expose",
					"the * in the prefix %q is not a wildcard, and matches only a * in a key", prefix)
			case endsInName(prefix): // It is the name of a key or a folder, and "app" must not cover "apple/".
				all = append(all, generatedPolicy(prefix, "key", prefix, access))
				prefix += "/"
			}
			all = append(all, generatedPolicy(prefix, "key_prefix", prefix, access))
		}
	}
	for _, prefix := range f.read {
		if !slices.Contains(f.write, prefix) && slices.ContainsFunc(f.write, func(outer string) bool { return strings.HasPrefix(prefix, outer) }) {
			cmd.PrintErrf(
				"warning: the longest prefix decides, so the token cannot write under %q; remove that --read-prefix if it should\n", prefix)
		}
	}
	if f.sessions {
		all = append(all, generatedPolicy("sessions", "session_prefix", "", "write"))
	}
	return all, nil
}

var endsInName = regexp.MustCompile(`[\pL\pN]$`).MatchString

// generatedPolicy returns a policy with one rule. Its name follows from the rule, so that tokens
// with the same access share a policy.
func generatedPolicy(label, resource, prefix, access string) client.Policy {
	// Escape "$", because HCL reads "${" as the start of an expression, in which it decodes no escapes.
	rules := fmt.Sprintf("%s %s { policy = %q }\n", resource, strings.ReplaceAll(strconv.Quote(prefix), "$", `\u0024`), access)
	label = strings.Trim(document.VariableName(label), "_")
	sum := sha256.Sum256([]byte(rules))
	return client.Policy{
		Name:        fmt.Sprintf("%s-%.*s-%x", access, maxPolicyLabel, label, sum[:4]),
		Description: "Created by holdfast acl token create",
		Rules:       rules,
	}
}

// grant creates the policies that do not exist yet, and adds all of them to t.
func (f *grantFlags) grant(cmd *cobra.Command, c *client.Client, t *client.Token) error {
	policies, err := f.policies(cmd, c, t.Root)
	if err != nil {
		return err
	}
	for _, p := range policies {
		if err := ensurePolicy(cmd, c, p); err != nil {
			return err
		}
		if link := (client.Link{Name: p.Name}); !slices.Contains(t.Policies, link) {
			t.Policies = append(t.Policies, link)
		}
	}
	if len(f.read)+len(f.write) > 0 && t.Root == "" {
		// This is never fatal, because tokens are created in this mode while ACLs are being enabled.
		if mode, _, _ := c.ACLMode(cmd.Context()); mode == command.ACLAllow {
			cliutil.Warner(cmd)("in the ACL mode allow, the token can also use all keys outside its prefixes; holdfast acl mode deny confines it")
		}
	}
	return nil
}

// ensurePolicy creates p unless it exists. It fails if a policy of that name has other rules, which
// the new token would get unnoticed.
func ensurePolicy(cmd *cobra.Command, c *client.Client, p client.Policy) error {
	stored, _, err := c.Policy(cmd.Context(), p.Name, client.Consistent())
	if err != nil {
		created, _, createErr := c.PutPolicy(cmd.Context(), p)
		if createErr == nil {
			cliutil.PrintWarnings(cmd, created.Warnings)
			return nil
		}
		// Another client may have created the same policy just now.
		if stored, _, err = c.Policy(cmd.Context(), p.Name, client.Consistent()); err != nil {
			return createErr
		}
	}
	if stored.Rules != p.Rules || len(stored.Datacenters) > 0 {
		return problem.New("check it with holdfast acl policy read, and then attach it with --policy or delete it",
			"the policy %s has been edited, and may not grant the requested access", p.Name)
	}
	if len(stored.Warnings) > 0 {
		return problem.New("check it with holdfast acl policy read", "the policy %s may not grant the requested access: %s", p.Name, stored.Warnings[0])
	}
	return nil
}
