package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/security/acl"
)

// authorizeBytes limits the names in a request. A node accepts this much even if every character is escaped.
const authorizeBytes = 32 << 10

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
// It also calls checkPublished if protected is set, which
// means that the keys are stored in this cluster, or come from one with ACLs.
func checkDenyRules(cmd *cobra.Command, c *client.Client, from, to string, list keyLister, protected bool) error {
	if cliutil.AllSet(cmd, "allow-wider") {
		return nil
	}
	if protected {
		if err := checkPublished(cmd, c, from, to, list, true); err != nil {
			return err
		}
	}
	hazard, advice := "", "add a deny rule for the target first"
	if err := readForGuard(cmd, "the deny rules of the ACL policies", func(ctx context.Context) (err error) {
		hazard, err = escapedDenyRule(ctx, c, strings.TrimLeft(from, "/"), strings.TrimLeft(to, "/"), list)
		if errors.Is(err, command.ErrNotOnEdge) {
			hazard, advice = "an edge cannot check whether the copied keys leave a deny rule", "send the command to a voter or a learner"
			return nil
		}
		if err != nil && strings.Contains(err.Error(), `"CopyTo"`) {
			cliutil.Warner(cmd)("the node is too old to check whether the copied keys leave a deny rule")
		}
		return err
	}, "allow-wider"); err != nil || hazard == "" {
		return err
	}
	return cliutil.Guard(cmd, "allow-wider", hazard, advice)
}

// checkPublished requires --allow-wider if reading a key needs a token, but reading its copy does not.
// Unless local is set, the keys come from another cluster, and all count as protected.
func checkPublished(cmd *cobra.Command, c *client.Client, from, to string, list keyLister, local bool) error {
	var hazard string
	if err := readForGuard(cmd, "which keys can be read without a token", func(ctx context.Context) (err error) {
		hazard, err = publishedKey(ctx, c, local, strings.TrimLeft(from, "/"), strings.TrimLeft(to, "/"), list)
		return err
	}, "allow-wider"); err != nil || hazard == "" {
		return err
	}
	return cliutil.Guard(cmd, "allow-wider", hazard, "check the target")
}

// publishedKey describes the first key to which checkPublished objects, or returns "".
func publishedKey(ctx context.Context, c *client.Client, local bool, from, to string, list keyLister) (string, error) {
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

// localized returns spec with "here" in place of the addresses of this cluster. clusters is command.Job.Clusters, or nil.
func (f *jobFlags) localized(spec command.JobSpec, clusters []string) *command.JobSpec {
	isHere := func(e command.Endpoint) bool { return e.Local() || shareAddress(e.Addresses, f.conn.Addresses) }
	fromHere := isHere(spec.From)
	spec.To = slices.Clone(spec.To)
	for i, to := range spec.To {
		same := len(clusters) > 0 && clusters[0] != "" && clusters[0] == clusters[1+i]
		if fromHere && isHere(to) || same && (fromHere || isHere(to)) {
			spec.From, spec.To[i] = command.Endpoint{Prefix: spec.From.Prefix}, command.Endpoint{Prefix: to.Prefix}
		}
	}
	return &spec
}

// shareAddress reports whether two lists have a host and port in common.
func shareAddress(a, b []string) bool {
	return slices.ContainsFunc(a, func(x string) bool {
		return slices.ContainsFunc(b, func(y string) bool { return path.Base(x) == path.Base(y) })
	})
}

// renamedTargets returns the targets at which a job gives other names to keys of this cluster, or of a file.
func renamedTargets(spec *command.JobSpec) []command.Endpoint {
	return slices.DeleteFunc(slices.Clone(spec.To), func(to command.Endpoint) bool {
		return spec.Kind == command.JobCompare || !spec.From.Local() || !to.Local() || to.Prefix == spec.From.Prefix
	})
}

// checkJobDenyRules calls checkDenyRules and checkReplication for those keys of list that a job selects.
func checkJobDenyRules(cmd *cobra.Command, c *client.Client, spec *command.JobSpec, list keyLister, protected bool) error {
	scope, named := command.Scope{Prefix: spec.From.Prefix, Except: spec.Except}, slices.Sorted(slices.Values(spec.Keys))
	selects := func(key string) bool {
		_, isNamed := slices.BinarySearch(named, strings.TrimPrefix(key, scope.Prefix))
		return scope.Contains(key) && (len(named) == 0 || isNamed)
	}
	for _, to := range renamedTargets(spec) {
		r := renaming{from: scope.Prefix, to: to.Prefix, moves: spec.Mode == command.ModeMove, external: !protected}
		var future []string
		if spec.Kind == command.JobMirror {
			var err error
			if future, err = r.futureKeys(cmd, c); err != nil {
				return err
			}
		}
		r.list = func(ctx context.Context) ([]string, error) {
			keys, err := list(ctx)
			return slices.DeleteFunc(append(keys, future...), func(key string) bool { return !selects(key) }), err
		}
		if err := checkDenyRules(cmd, c, r.from, r.to, r.list, protected); err != nil {
			return err
		}
		if err := r.checkReplication(cmd, c); err != nil {
			return err
		}
	}
	return nil
}

// futureKeys returns keys that stand for those that a mirror may copy later, one for each ACL rule and each prefix
// of a site. It requires --allow-wider if a deny rule matters that the token cannot read.
func (r renaming) futureKeys(cmd *cobra.Command, c *client.Client) (keys []string, err error) {
	if cliutil.AllSet(cmd, "allow-wider") {
		return nil, nil
	}
	r.from, r.to = strings.TrimLeft(r.from, "/"), strings.TrimLeft(r.to, "/")
	keys = []string{r.from + acl.ExampleKey}
	var hidden bool
	if err := readForGuard(cmd, "the deny rules of the ACL policies", func(ctx context.Context) error {
		decisions, _, err := c.AuthorizeCopy(ctx, r.from, r.to)
		for _, d := range decisions {
			keys, hidden = append(keys, d.Examples...), d.ExposedTo != "" && len(d.Examples) == 0
		}
		return err
	}, "allow-wider"); err != nil {
		return nil, err
	}
	err = readForGuard(cmd, "which sites hold the keys", func(ctx context.Context) error {
		root, held, err := r.sitesAtStake(ctx, c)
		for _, site := range slices.Sorted(maps.Keys(held)) {
			for _, prefix := range held[site] {
				if rest, ok := strings.CutPrefix(prefix, root+r.to); ok {
					keys = append(keys, r.from+rest+acl.ExampleKey)
				}
			}
		}
		return err
	}, "allow-wider")
	if err == nil && hidden {
		hazard := fmt.Sprintf("another client is denied keys under %q, and may be able to read their copies", r.from)
		err = cliutil.Guard(cmd, "allow-wider", hazard, `check this with a token that has acl = "read"`)
	}
	return keys, err
}

// checkDenyRules is like checkJobDenyRules for a task that runs in this process.
func (d *directTask) checkDenyRules(clusters []string) error {
	spec, list := d.Spec, d.fileKeys
	spec.From = d.source
	if spec = *d.flags.localized(spec, clusters); len(renamedTargets(&spec)) == 0 {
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
