package client

import (
	"context"
	"net/http"

	"github.com/holdfast-db/holdfast/command"
)

// Report tells the cluster whether this program has applied the keys under prefix. The report counts for
// the site of the node that receives it. The token needs only to read the prefix.
func (c *Client) Report(ctx context.Context, prefix string, r command.Report) (command.ReportReceipt, error) {
	return withoutMeta(callJSON[command.ReportReceipt](ctx, c, request{method: http.MethodPut, path: "/v1/report/" + prefix}, r))
}

// Reports returns the reports of all sites about the prefixes that begin with prefix.
func (c *Client) Reports(ctx context.Context, prefix string) ([]command.SiteReport, error) {
	return withoutMeta(call[[]command.SiteReport](ctx, c, getRequest("/v1/report/"+prefix)))
}
