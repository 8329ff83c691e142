package client

import (
	"context"
	"net/http"

	"github.com/holdfast-db/holdfast/command"
)

// Conditions returns the cluster's problems, most urgent first. It also works at a node that has no leader.
// A node below protocol version 9 responds with status 404.
func (c *Client) Conditions(ctx context.Context) (command.Conditions, Meta, error) {
	return call[command.Conditions](ctx, c, request{method: http.MethodGet, path: "/v1/conditions"})
}
