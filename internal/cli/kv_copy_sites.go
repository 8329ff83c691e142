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
)

const movedAwayHelp = "confirm moving keys out of the prefixes that the edges of a site hold, that are mirrored, or that require journals"

// maxKeysProbed is the number of keys that a guard looks up one at a time.
const maxKeysProbed = 10

// renaming is a copy or a move of keys from one prefix to another.
type renaming struct {
	from, to string
	list     keyLister
	moves    bool
	// external is set if the keys are from a file that may not come from this cluster. Only those that exist here count.
	external bool
}

// checkReplication requires --allow-wider if a site holds the copy of a key but not the key itself, and
// --allow-narrower if a move takes a key away from a site. It does the same for mirrors and required journals.
func (r renaming) checkReplication(cmd *cobra.Command, c *client.Client) error {
	flags := []string{"allow-wider"}
	if r.moves {
		flags = append(flags, "allow-narrower")
	}
	if r.from, r.to = strings.TrimLeft(r.from, "/"), strings.TrimLeft(r.to, "/"); r.from == r.to || cliutil.AllSet(cmd, flags...) {
		return nil
	}
	var gain, loss string
	err := readForGuard(cmd, "which sites hold the keys", func(ctx context.Context) (err error) {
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
	if err == nil && r.moves {
		err = r.checkRequirements(cmd, c)
	}
	return err
}

// guardKeys requires flag for the first key for which hazardOf returns a text.
func (r renaming) guardKeys(cmd *cobra.Command, flag, advice string, hazardOf func(key, target string) string) error {
	keys, err := r.list(cmd.Context())
	for _, key := range keys {
		if hazard := hazardOf(key, r.to+strings.TrimPrefix(key, r.from)); hazard != "" {
			return cliutil.Guard(cmd, flag, hazard, advice)
		}
	}
	return guardFailedRead(cmd, "the names of the keys", err, flag)
}

// effectOnSites describes the first key that a site gains, and the first that a site loses.
func (r renaming) effectOnSites(ctx context.Context, c *client.Client) (gain, loss string, err error) {
	root, held, err := r.sitesAtStake(ctx, c)
	if err != nil || len(held) == 0 {
		return "", "", err
	}
	keys, err := r.list(ctx)
	if err != nil {
		return "", "", err
	}
	probed := 0
	for _, key := range keys {
		target := r.to + strings.TrimPrefix(key, r.from)
		if sites := held.only(root+target, root+key); sites != "" && gain == "" {
			if r.external {
				probed++
				_, _, err = c.Get(ctx, key, client.Stale())
			}
			if err == nil {
				gain = fmt.Sprintf("the edges of %s do not hold %q, but would receive it as %q", sites, key, target)
			} else if !isUnreadable(err) {
				return "", "", err
			}
		}
		if r.moves && loss == "" {
			if sites := held.only(root+key, root+target); sites != "" {
				loss = fmt.Sprintf("the edges of %s would lose %q, because they do not hold %q", sites, key, target)
			}
		}
		if probed == maxKeysProbed || gain != "" && (loss != "" || !r.moves) {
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
func (r renaming) sitesAtStake(ctx context.Context, c *client.Client) (root string, held siteSubsets, err error) {
	policies, _, err := c.SitePolicies(ctx, client.Stale())
	if err != nil || len(policies) == 0 {
		return "", nil, err
	}
	if root, err = tokenRoot(ctx, c); err != nil && !isUnreadable(err) {
		return "", nil, err
	}
	root = strings.TrimLeft(root, "/")
	matters := func(prefix string) bool {
		start, _, _ := strings.Cut(prefix, command.SitePlaceholder)
		enters := func(from, to string) bool {
			return !strings.HasPrefix(from, prefix) && (strings.HasPrefix(to, start) || strings.HasPrefix(start, to))
		}
		return enters(root+r.from, root+r.to) || r.moves && enters(root+r.to, root+r.from)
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
