package client

import (
	"context"
	"net/http"

	"github.com/holdfast-db/holdfast/command"
)

const sitePoliciesPath = "/v1/site-policies"

// SitePolicies returns the policies that restrict writes from remote sites. [Client.Sites] shows
// which policy applies to each site.
func (c *Client) SitePolicies(ctx context.Context, opts ...ReadOption) (command.SitePolicies, Meta, error) {
	return call[command.SitePolicies](ctx, c, read(opts).request(sitePoliciesPath))
}

// SetSitePolicy creates or replaces the policy of a site, or of all sites that match a pattern or have a label.
// After it returns, the leader rejects writes that the policy forbids with [command.ErrForbidden].
//
// Like DeleteSitePolicy, it fails if a site would then hold or could change more than before, and
// the site's old or new policy selects by label. [Client.WidenSitePolicy] makes such a change.
func (c *Client) SetSitePolicy(ctx context.Context, p command.SitePolicy) (Meta, error) {
	return withoutValue(callJSON[bool](ctx, c, request{method: http.MethodPut, path: sitePoliciesPath + "/" + p.Site, write: true}, p))
}

// DeleteSitePolicy removes the policy that has exactly the given name, pattern or label.
func (c *Client) DeleteSitePolicy(ctx context.Context, site string) (Meta, error) {
	return c.delete(ctx, sitePoliciesPath+"/"+site)
}

// WidenSitePolicy is like [Client.SetSitePolicy], or like [Client.DeleteSitePolicy] if p is nil, but
// accepts that sites then hold or may change more than before. p.Site must be equal to site.
func (c *Client) WidenSitePolicy(ctx context.Context, site string, p *command.SitePolicy) (Meta, error) {
	r := request{method: http.MethodDelete, path: sitePoliciesPath + "/" + site, query: param("force", "true"), write: true}
	if p == nil {
		return c.doMeta(ctx, r, new(bool))
	}
	r.method = http.MethodPut
	return withoutValue(callJSON[bool](ctx, c, r, p))
}
