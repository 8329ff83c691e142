package sitescmd

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// checkSpelling requires --yes if a label or pattern is new, and one typing mistake away from one that a site
// or a policy has. A restriction would then silently miss its sites.
func checkSpelling(cmd *cobra.Command, c *client.Client, terms []string) error {
	known, _ := knownSelectors(cmd.Context(), c) // An older node has no labels, and the change itself reports other failures.
	for _, term := range terms {
		i := slices.IndexFunc(known, func(k string) bool { return isMisspelling(term, k) })
		if i >= 0 && !slices.Contains(known, term) {
			return cliutil.Guard(cmd, "yes", "no site or policy has "+term, "did you mean "+known[i]+"?")
		}
	}
	return nil
}

// isMisspelling reports whether two selectors differ by one letter or one swap, other than in a final number or wildcard.
func isMisspelling(a, b string) bool {
	const ending = "0123456789*-"
	a, b = strings.TrimRight(a, ending), strings.TrimRight(b, ending)
	isWord := len(b[strings.LastIndexAny(b, "=-")+1:]) > 3 // unlike the end of zone=a or country=de
	edits := bytesutil.EditDistance(a, b)
	sameLetters := slices.Equal(slices.Sorted(slices.Values([]byte(a))), slices.Sorted(slices.Values([]byte(b))))
	return isWord && (edits == 1 || edits == 2 && sameLetters)
}

// knownSelectors returns the labels of all sites, a pattern for the name of each, and the parts of all policies' selectors.
func knownSelectors(ctx context.Context, c *client.Client) (known []string, err error) {
	sites, err := guard.LabeledSites(ctx, c)
	if err != nil {
		return nil, err
	}
	for _, site := range sites {
		known = append(append(known, labelTerms(site.Labels)...), strings.TrimRight(site.Name, "0123456789")+"*")
	}
	policies, _, err := c.SitePolicies(ctx)
	for _, p := range policies {
		known = append(known, strings.Split(p.Site, "+")...)
	}
	return known, err
}

// labelTerms returns each label as KEY=VALUE.
func labelTerms(labels command.Labels) (terms []string) {
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		terms = append(terms, key+"="+labels[key])
	}
	return terms
}
