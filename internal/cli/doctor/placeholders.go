package doctor

import (
	"context"
	"errors"
	"regexp"
	"slices"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// Placeholders lists the stored settings in which {site} does not stand for exactly one site. It only
// counts the quotas, because their prefixes name keys.
type Placeholders struct {
	// Unexamined is the reason why some of the settings could not be listed.
	Unexamined string `json:",omitempty"`
	denied     bool   // the token lacks permission
	Quotas     int    `json:",omitempty"`
	// The lists hold the names or the IDs of the settings.
	SitePolicies, Policies, Tokens, BindingRules []string `json:",omitempty"`
	// OlderEdges lists the edges that may reject a token, or a login, with {site} in its root prefix.
	OlderEdges []string `json:",omitempty"`
	// UnscopedMethods lists the auth methods that grant {site} without binding their tokens to a site.
	UnscopedMethods []string `json:",omitempty"`
	// UnscopedTokens lists the tokens that were issued before their auth method began to bind them.
	UnscopedTokens []string `json:",omitempty"`
}

// fetch examines the settings. older is set if any member is below command.LevelFleets, and so does
// not say which ACL policies match {site} literally.
func (p *Placeholders) fetch(ctx context.Context, dial Dial, address string, older bool, edges []command.Edge) error {
	c, err := dial(address)
	if err != nil {
		return err
	}
	defer c.Close()
	quotas, _, quotasErr := c.Quotas(ctx)
	for _, q := range quotas {
		if !q.PerSite && command.MentionsSite(q.Prefix) {
			p.Quotas++
		}
	}
	sitePolicies, _, sitesErr := c.SitePolicies(ctx)
	misused := func(prefix string) bool {
		_, err := command.CheckPlaceholders(prefix)
		return err != nil || command.MatchesLongerSites(prefix)
	}
	for _, policy := range sitePolicies {
		if slices.ContainsFunc(slices.Concat(policy.Prefixes, policy.WritePrefixes), misused) {
			p.SitePolicies = append(p.SitePolicies, policy.Site)
		}
	}
	for _, err := range []error{quotasErr, sitesErr, p.fetchACLs(ctx, c, older, edges)} {
		// A node that lacks a route, or runs without ACLs, has no such settings in effect.
		if e, ok := errors.AsType[*client.Error](err); err != nil && !(ok && (e.Code == "unknown_path" || e.Code == "acl_disabled")) {
			return err
		}
	}
	return nil
}

// quoted matches the strings in the rules of an ACL policy, which include the names of the rules.
var quoted = regexp.MustCompile(`"(?:[^"\\\n]|\\.)*"`)

func (p *Placeholders) fetchACLs(ctx context.Context, c *client.Client, older bool, edges []command.Edge) error {
	policies, _, err := c.Policies(ctx)
	if err != nil {
		return err
	}
	for _, policy := range policies {
		if older && len(policy.Warnings) == 0 {
			if policy, _, err = c.Policy(ctx, policy.Name); err != nil {
				return err
			}
		}
		if len(policy.Warnings) > 0 || slices.ContainsFunc(quoted.FindAllString(policy.Rules, -1), command.HasSitePlaceholder) {
			p.Policies = append(p.Policies, policy.Name)
		}
	}
	tokens, _, err := c.Tokens(ctx)
	if err != nil {
		return err
	}
	var perSite [][]string // the sites of each token or rule that has {site} in its root prefix
	for _, t := range tokens {
		if t.PerSite {
			perSite = append(perSite, t.Sites)
		}
		if !t.PerSite && command.MentionsSite(t.Root) {
			p.Tokens = append(p.Tokens, t.AccessorID)
		}
	}
	rules, _, err := c.BindingRules(ctx, "")
	if err != nil {
		return err
	}
	for _, b := range rules {
		if command.MentionsSite(b.Selector) {
			p.BindingRules = append(p.BindingRules, b.ID)
		}
		if command.HasSitePlaceholder(b.BindName) {
			perSite = append(perSite, nil)
		}
	}
	for _, e := range edges {
		if e.Older && slices.ContainsFunc(perSite, e.MayRejectSiteRoot) {
			p.OlderEdges = append(p.OlderEdges, e.Name)
		}
	}
	methods, _, err := c.AuthMethods(ctx)
	for _, m := range methods {
		if len(m.Warnings) > 0 {
			p.UnscopedMethods = append(p.UnscopedMethods, m.Name)
		}
		for _, t := range tokens {
			if m.TokenScope == command.TokenScopeSite && t.AuthMethod == m.Name && len(t.Sites) == 0 {
				p.UnscopedTokens = append(p.UnscopedTokens, t.AccessorID)
			}
		}
	}
	return err
}

func (p Placeholders) diagnose(r reporter) {
	const check, upgraded = "settings", "when all members have protocol version 8, "
	if p.Unexamined != "" {
		remedy := unexaminedRemedy(false)
		if p.denied {
			remedy = "use a --token that has acl read permission"
		}
		r.add(Note, check, remedy, "cannot check all settings for a {site} that has no effect: %s", p.Unexamined)
	}
	if p.Quotas > 0 {
		r.add(Warning, check, upgraded+"find them with holdfast quota list and set them again", "{site} is matched literally, and limits no site, in %s", units.Plural(p.Quotas, "quota"))
	}
	for _, found := range []struct {
		names           []string
		problem, remedy string
	}{
		{p.Policies, "{site} is matched literally in these ACL policies", upgraded + "save them again with holdfast acl policy put"},
		{p.Tokens, "{site} is matched literally in the root prefix of these tokens, so all sites share their keys", upgraded + "replace the tokens"},
		{p.BindingRules, "{site} is matched literally in the selector of these binding rules", "remove it with holdfast acl binding-rule update --selector"},
		{p.UnscopedMethods, "a token from one site can use the keys of another, because these auth methods grant {site} with the scope cluster", "run holdfast acl auth-method update NAME --token-scope site"},
		{p.UnscopedTokens, "these tokens are older than the scope of their auth method, and are still valid at every site", "let them expire, or run holdfast acl token delete"},
		{p.OlderEdges, "edges below protocol version 8 reject the tokens and logins with {site} in their root prefix, and these edges or their relays are that old", "upgrade them, or create a token for each of their sites"},
		{p.SitePolicies, "a prefix misspells {site}, or also covers the keys of sites with longer names, in these site policies", "set them again with prefixes such as shops/{site}/"},
	} {
		if len(found.names) > 0 {
			r.add(Warning, check, found.remedy, "%s: %s", found.problem, cliutil.Some(found.names, maxNamed))
		}
	}
}
