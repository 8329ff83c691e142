package client

import (
	"context"
	"net/http"
	"strconv"

	"github.com/holdfast-db/holdfast/command"
)

const sitePoliciesPath = "/v1/site-policies"

// SitePolicies returns the policies that restrict writes from remote sites. [Client.Sites] shows
// which policy applies to each site.
func (c *Client) SitePolicies(ctx context.Context, opts ...ReadOption) (command.SitePolicies, Meta, error) {
	return call[command.SitePolicies](ctx, c, read(opts).request(sitePoliciesPath))
}

// SetSitePolicy creates or changes the policy of a site, or of all sites that match a pattern or have a label.
// After it returns, the leader rejects writes that the policy forbids with [ErrForbidden].
//
// The fields that are zero in p keep their values, or keep following a site's pattern or label. To clear one, or to make a
// change that is rejected because it widens or empties a site, use [Client.ChangeSitePolicy].
func (c *Client) SetSitePolicy(ctx context.Context, p command.SitePolicy) (Meta, error) {
	return withoutValue(callJSON[bool](ctx, c, request{method: http.MethodPut, path: sitePoliciesPath + "/" + p.Site, write: true}, p))
}

// DeleteSitePolicy removes the policy that has exactly the given name, pattern or label. It fails if
// a site would then hold more keys, or its edges none.
func (c *Client) DeleteSitePolicy(ctx context.Context, site string) (Meta, error) {
	return c.delete(ctx, sitePoliciesPath+"/"+site)
}

// PlanSitePolicy previews a change of the named policy, or its removal if change is nil. It changes nothing.
func (c *Client) PlanSitePolicy(ctx context.Context, site string, change *command.SitePolicyChange) (command.SitePolicyPlan, error) {
	return withoutMeta(callSitePolicy[command.SitePolicyPlan](ctx, c, site, change, param("dry_run", "true")))
}

// ChangeSitePolicy makes a change that [Client.PlanSitePolicy] has previewed, and accepts the effects
// in its plan. It fails if a policy or a label has changed since the preview.
func (c *Client) ChangeSitePolicy(ctx context.Context, site string, change *command.SitePolicyChange, plan command.SitePolicyPlan) (Meta, error) {
	q := param("cas", strconv.FormatUint(plan.Index, 10))
	if len(plan.Wider)+len(plan.Narrower) > 0 {
		q += "&" + param("force", "true")
	}
	return withoutValue(callSitePolicy[bool](ctx, c, site, change, q))
}

func callSitePolicy[T any](ctx context.Context, c *Client, site string, change *command.SitePolicyChange, q query) (T, Meta, error) {
	r := request{method: http.MethodDelete, path: sitePoliciesPath + "/" + site, query: q, write: true}
	if change == nil {
		return call[T](ctx, c, r)
	}
	r.method = http.MethodPut
	return callJSON[T](ctx, c, r, change)
}
