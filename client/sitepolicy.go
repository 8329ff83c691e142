package client

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/holdfast-db/holdfast/command"
)

const sitePoliciesPath = "/v1/site-policies"

// SitePolicies lists the policies that restrict remote sites. Sites shows which one applies to each site.
func (c *Client) SitePolicies(ctx context.Context, opts ...ReadOption) (all command.SitePolicies, meta Meta, err error) {
	meta, err = c.ask(ctx, read(opts).request(sitePoliciesPath), &all)
	return all, meta, err
}

// SetSitePolicy creates or replaces the policy of a site, or of all sites that match a pattern. Once it returns, the leader
// rejects the writes that the policy forbids with command.ErrForbidden.
func (c *Client) SetSitePolicy(ctx context.Context, p command.SitePolicy) (Meta, error) {
	body, _ := json.Marshal(p) // it has only plain fields
	return c.ask(ctx, request{method: http.MethodPut, path: sitePoliciesPath + "/" + p.Site, body: body, write: true}, new(bool))
}

// DeleteSitePolicy removes the policy that has exactly the given name or pattern.
func (c *Client) DeleteSitePolicy(ctx context.Context, site string) (Meta, error) {
	return c.ask(ctx, request{method: http.MethodDelete, path: sitePoliciesPath + "/" + site, write: true}, new(bool))
}
