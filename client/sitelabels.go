package client

import (
	"context"
	"net/http"

	"github.com/holdfast-db/holdfast/command"
)

const siteLabelsPath = "/v1/site-labels"

// SiteLabels returns the labels of all sites that have any. An edge knows only those of its own
// site.
func (c *Client) SiteLabels(ctx context.Context, opts ...ReadOption) (command.SiteLabels, Meta, error) {
	return call[command.SiteLabels](ctx, c, read(opts).request(siteLabelsPath))
}

// LabelSite sets and removes labels of the named site, which need not have any nodes yet. The request
// must go to a member at the home site. It fails if the new labels select a site policy with which
// the site holds or may change more than before, and than the labels state, unless change.AllowWider is set. A policy that
// takes keys from the site's edges needs change.AllowNarrower, or change.AllowEmpty if it takes all of them.
// Labels that invalidate tokens need change.AllowTokenLoss.
func (c *Client) LabelSite(ctx context.Context, site string, change command.LabelChange) (command.LabeledSite, Meta, error) {
	path, err := keyPath(siteLabelsPath+"/", "site", site)
	if err != nil {
		return command.LabeledSite{}, Meta{}, err
	}
	return callJSON[command.LabeledSite](ctx, c, request{method: http.MethodPut, path: path, write: true}, change)
}
