package aclcmd

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
)

// warnOfUnmatchedSites warns of each selector of a token that matches no known site.
func warnOfUnmatchedSites(cmd *cobra.Command, c *client.Client, selectors []string) {
	if len(selectors) == 0 {
		return
	}
	const outcome = "the token will be valid there when such a site joins"
	w := cmd.ErrOrStderr()
	sites, err := cliutil.LabeledSites(cmd.Context(), c)
	if err != nil {
		fmt.Fprintf(w, "warning: cannot check that --site matches any site: %s\n", cliutil.Plain(err.Error()))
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
