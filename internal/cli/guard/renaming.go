package guard

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/security/acl"
)

// MovedAwayHelp is the help text of the flag that confirms the findings of Renaming.CheckReplication.
const MovedAwayHelp = "confirm moving keys out of the prefixes that the edges of a site hold, that are mirrored, or that require journals"

// MaxKeysProbed is the number of keys that a guard looks up one at a time.
const MaxKeysProbed = 10

// Renaming is a copy or a move of keys from one prefix to another.
type Renaming struct {
	From, To string
	List     KeyLister
	Moves    bool
	// External is set if the keys are from a file that may not come from this cluster. Only those that exist here count.
	External bool
}

// CheckReplication requires --allow-wider if a site holds the copy of a key but not the key itself, and
// --allow-narrower if a move takes a key away from a site. It does the same for mirrors and required journals.
func (r Renaming) CheckReplication(cmd *cobra.Command, c *client.Client) error {
	flags := []string{"allow-wider"}
	if r.Moves {
		flags = append(flags, "allow-narrower")
	}
	if r.From, r.To = strings.TrimLeft(r.From, "/"), strings.TrimLeft(r.To, "/"); r.From == r.To || cliutil.AllSet(cmd, flags...) {
		return nil
	}
	var gain, loss string
	err := Read(cmd, "which sites hold the keys", func(ctx context.Context) (err error) {
		gain, loss, err = r.effectOnSites(ctx, c)
		return err
	}, flags...)
	const advice = "compare the target with holdfast sites policies"
	if err == nil && gain != "" {
		err = cliutil.Guard(cmd, "allow-wider", gain, advice)
	}
	if err == nil && loss != "" {
		err = cliutil.Guard(cmd, "allow-narrower", loss, advice)
	}
	if err == nil {
		err = r.checkMirrors(cmd, c)
	}
	if err == nil && r.Moves {
		err = r.checkRequirements(cmd, c)
	}
	return err
}

// guardKeys requires flag for the first key for which hazardOf returns a text.
func (r Renaming) guardKeys(cmd *cobra.Command, flag, advice string, hazardOf func(key, target string) string) error {
	keys, err := r.List(cmd.Context())
	for _, key := range keys {
		if hazard := hazardOf(key, r.To+strings.TrimPrefix(key, r.From)); hazard != "" {
			return cliutil.Guard(cmd, flag, hazard, advice)
		}
	}
	return FailedRead(cmd, "the names of the keys", err, flag)
}

// effectOnSites describes the first key that a site gains, and the first that a site loses.
func (r Renaming) effectOnSites(ctx context.Context, c *client.Client) (gain, loss string, err error) {
	root, held, err := r.sitesAtStake(ctx, c)
	if err != nil || len(held) == 0 {
		return "", "", err
	}
	keys, err := r.List(ctx)
	if err != nil {
		return "", "", err
	}
	probed := 0
	for _, key := range keys {
		target := r.To + strings.TrimPrefix(key, r.From)
		if sites := held.only(root+target, root+key); sites != "" && gain == "" {
			if r.External {
				probed++
				_, _, err = c.Get(ctx, key, client.Stale())
			}
			if err == nil {
				gain = fmt.Sprintf("the edges of %s do not hold %q, but would receive it as %q", sites, key, target)
			} else if !IsUnreadable(err) {
				return "", "", err
			}
		}
		if r.Moves && loss == "" {
			if sites := held.only(root+key, root+target); sites != "" {
				loss = fmt.Sprintf("the edges of %s would lose %q, because they do not hold %q", sites, key, target)
			}
		}
		if probed == MaxKeysProbed || gain != "" && (loss != "" || !r.Moves) {
			break
		}
	}
	return gain, loss, nil
}

// siteSubsets holds the keys that the edges of each site hold.
type siteSubsets map[string]command.Subset

// only names the sites that hold key but not other, or returns "".
func (held siteSubsets) only(key, other string) string {
	var sites []string
	for site, subset := range held {
		if subset.Covers(key) && !subset.Covers(other) {
			sites = append(sites, site)
		}
	}
	slices.Sort(sites)
	return cliutil.Some(sites, cliutil.SitesShown)
}

// sitesAtStake returns the token's root prefix, and the sites that may gain or lose keys. It lists the edges,
// which involves all members, only if a policy has a prefix that matters.
func (r Renaming) sitesAtStake(ctx context.Context, c *client.Client) (root string, held siteSubsets, err error) {
	policies, _, err := c.SitePolicies(ctx, client.Stale())
	if err != nil || len(policies) == 0 {
		return "", nil, err
	}
	if root, err = TokenRoot(ctx, c); err != nil && !IsUnreadable(err) {
		return "", nil, err
	}
	root = strings.TrimLeft(root, "/")
	matters := func(prefix string) bool {
		start, _, _ := strings.Cut(prefix, command.SitePlaceholder)
		enters := func(from, to string) bool {
			return !strings.HasPrefix(from, prefix) && (strings.HasPrefix(to, start) || strings.HasPrefix(start, to))
		}
		return enters(root+r.From, root+r.To) || r.Moves && enters(root+r.To, root+r.From)
	}
	if !slices.ContainsFunc(policies, func(p command.SitePolicy) bool { return slices.ContainsFunc(p.Prefixes, matters) }) {
		return root, nil, nil
	}
	all, _, err := c.Edges(ctx, client.EdgeFilter{})
	held = siteSubsets{}
	for _, e := range all.Edges {
		if subset := policies.Select(e.Site, e.Labels).Subset(e.Site); slices.ContainsFunc(subset, matters) {
			held[e.Site] = subset
		}
	}
	return root, held, err
}

// checkMirrors requires --allow-wider if a running mirror leaves out a key but would send its copy, and
// --allow-narrower if a move takes a key out of a mirror.
func (r Renaming) checkMirrors(cmd *cobra.Command, c *client.Client) error {
	jobs, err := CopyJobs(cmd, c, "allow-wider")
	jobs = slices.DeleteFunc(jobs, func(j command.Job) bool {
		return !j.MirrorsFromHere() || !command.Scope{Prefix: j.From.Prefix}.Overlaps(command.Scope{Prefix: r.From})
	})
	if len(jobs) > 0 && r.Moves {
		err = r.guardKeys(cmd, "allow-narrower", "mirror the new name first, and end this mirror", func(key, target string) string {
			for _, j := range jobs {
				if j.Sends(key) && !j.Sends(target) {
					return fmt.Sprintf("mirror %s does not cover %q, so it would delete its copy of %q at %v", j.ID, target, key, j.To[0])
				}
			}
			return ""
		})
	}
	if len(jobs) == 0 || err != nil {
		return err
	}
	return r.guardKeys(cmd, "allow-wider", "choose a name that the mirror leaves out", func(key, target string) string {
		for _, j := range jobs {
			if j.LeavesOut(key) && j.Sends(target) {
				return fmt.Sprintf("mirror %s leaves out %q, but would send it to %v as %q", j.ID, key, j.To[0], target)
			}
		}
		return ""
	})
}

// FutureKeys returns keys that stand for those that a mirror may copy later, one for each ACL rule and each prefix
// of a site. It requires --allow-wider if a deny rule matters that the token cannot read.
func (r Renaming) FutureKeys(cmd *cobra.Command, c *client.Client) (keys []string, err error) {
	if cliutil.AllSet(cmd, "allow-wider") {
		return nil, nil
	}
	r.From, r.To = strings.TrimLeft(r.From, "/"), strings.TrimLeft(r.To, "/")
	keys = []string{r.From + acl.ExampleKey}
	var hidden bool
	if err := Read(cmd, "the deny rules of the ACL policies", func(ctx context.Context) error {
		decisions, _, err := c.AuthorizeCopy(ctx, r.From, r.To)
		for _, d := range decisions {
			keys, hidden = append(keys, d.Examples...), d.ExposedTo != "" && len(d.Examples) == 0
		}
		return err
	}, "allow-wider"); err != nil {
		return nil, err
	}
	err = Read(cmd, "which sites hold the keys", func(ctx context.Context) error {
		root, held, err := r.sitesAtStake(ctx, c)
		for _, site := range slices.Sorted(maps.Keys(held)) {
			for _, prefix := range held[site] {
				if rest, ok := strings.CutPrefix(prefix, root+r.To); ok {
					keys = append(keys, r.From+rest+acl.ExampleKey)
				}
			}
		}
		return err
	}, "allow-wider")
	if err == nil && hidden {
		hazard := fmt.Sprintf("another client is denied keys under %q, and may be able to read their copies", r.From)
		err = cliutil.Guard(cmd, "allow-wider", hazard, `check this with a token that has acl = "read"`)
	}
	return keys, err
}
