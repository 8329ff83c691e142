package aclcmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// checkPlaceholderSupport is like checkFleetSupport for {site}, if any of the texts mentions it.
func checkPlaceholderSupport(ctx context.Context, c *client.Client, texts ...string) error {
	if !slices.ContainsFunc(texts, siterules.MentionsSite) {
		return nil
	}
	return checkFleetSupport(ctx, c, command.SitePlaceholder)
}

// checkFleetSupport returns an error unless all members support command.LevelFleets. A current member
// checks that itself, but an older one would store the feature as literal text and report success.
func checkFleetSupport(ctx context.Context, c *client.Client, feature string) error {
	sites, _, err := c.Sites(ctx)
	if err != nil {
		return fmt.Errorf("cannot check that the members support %s: %w", feature, err)
	}
	known := false
	for _, site := range sites {
		for _, s := range site.Servers {
			known = true
			if s.Level < command.LevelFleets {
				return problem.New("upgrade all members first", "%s needs protocol version %d, but %s has version %d and would match it literally",
					feature, command.LevelFleets, s.Name, s.Level)
			}
		}
	}
	if !known {
		return problem.New("set --http-addr to a member of the cluster", "cannot check that the members support %s, because the node lists none", feature)
	}
	return nil
}

// warnOfUnmatchedSites warns of each selector of a token that matches no known site.
func warnOfUnmatchedSites(cmd *cobra.Command, c *client.Client, selectors []string) {
	if len(selectors) == 0 {
		return
	}
	const outcome = "the token will be valid there when such a site joins"
	w := cmd.ErrOrStderr()
	sites, err := cliutil.LabeledSites(cmd.Context(), c)
	if err != nil {
		// An older cluster has no labels to list, and accepts only names.
		if slices.ContainsFunc(selectors, func(s string) bool { return !siterules.IsSiteName(s) }) {
			fmt.Fprintf(w, "warning: cannot check that --site matches any site: %s\n", cliutil.Plain(err.Error()))
		}
		return
	}
	for _, selector := range selectors {
		switch {
		case slices.ContainsFunc(sites, func(s command.Site) bool { return siterules.SelectsSite(selector, s.Name, s.Labels) }):
		case siterules.IsSiteName(selector):
			fmt.Fprintf(w, "warning: no site is named %s; %s\n", selector, outcome)
		default:
			fmt.Fprintf(w, "warning: no site matches %q yet; holdfast nodes --all lists the sites and their labels\n", selector)
		}
	}
}
