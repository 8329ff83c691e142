package client

import (
	"context"
	"net/http"

	"github.com/holdfast-db/holdfast/command"
)

// Conditions returns the cluster's problems, most urgent first. It also works at a node that has no leader.
func (c *Client) Conditions(ctx context.Context) (command.Conditions, Meta, error) {
	return call[command.Conditions](ctx, c, request{method: http.MethodGet, path: "/v1/conditions"})
}

// Diagnostics returns the status and the metrics of the member with the given ID, which a voter fetches from it, so that the
// token need not go there. It needs acl write permission.
func (c *Client) Diagnostics(ctx context.Context, id string) (command.Diagnostics, Meta, error) {
	r := getRequest("/v1/operator/diagnostics")
	r.query = param("id", id)
	return call[command.Diagnostics](ctx, c, r)
}
