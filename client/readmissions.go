package client

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
)

const readmissionsPath = "/v1/operator/readmissions"

// Readmit lets a learner or an edge, or all those of a site, renew an expired certificate for a
// limited time. The request must reach a voter.
func (c *Client) Readmit(ctx context.Context, r command.ReadmissionRequest) (command.Readmission, Meta, error) {
	return callJSON[command.Readmission](ctx, c, putRequest(readmissionsPath, ""), r)
}

// Readmissions returns the readmissions that are in force, and the nodes that are waiting for one.
func (c *Client) Readmissions(ctx context.Context) (command.Readmissions, Meta, error) {
	return call[command.Readmissions](ctx, c, getRequest(readmissionsPath))
}

// CancelReadmission deletes the readmission named "SITE/NODE", or all those at "SITE". Certificates
// that were renewed meanwhile stay valid.
func (c *Client) CancelReadmission(ctx context.Context, name string) (Meta, error) {
	return c.delete(ctx, readmissionsPath+"/"+name)
}
