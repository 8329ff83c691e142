package client

import (
	"context"
	"net/http"

	"github.com/holdfast-db/holdfast/command"
)

const quotasPath = "/v1/quotas"

// Quotas returns the quotas with their usage, sorted by prefix. A token without operator:read gets
// only the quotas whose keys it may all read. For a per-site quota, the list also has the allowance
// of each site that has keys.
func (c *Client) Quotas(ctx context.Context, opts ...ReadOption) ([]command.Quota, Meta, error) {
	return call[[]command.Quota](ctx, c, read(opts).request(quotasPath))
}

// SetQuota creates or replaces the quota of the keys that start with prefix. From then on, a write
// that would exceed it fails with [command.ErrQuotaExceeded]. With a prefix such as "shops/{site}/",
// each site gets an allowance of its own.
func (c *Client) SetQuota(ctx context.Context, prefix string, limits command.QuotaLimits) (Meta, error) {
	path, err := keyPath(quotasPath+"/", "prefix", prefix)
	if err != nil {
		return Meta{}, err
	}
	return withoutValue(callJSON[bool](ctx, c, request{method: http.MethodPut, path: path, write: true}, limits))
}

// DeleteQuota removes the quota that has exactly the given prefix. It returns
// [command.ErrKeyNotFound] if there is none.
func (c *Client) DeleteQuota(ctx context.Context, prefix string) (Meta, error) {
	path, err := keyPath(quotasPath+"/", "prefix", prefix)
	if err != nil {
		return Meta{}, err
	}
	return c.delete(ctx, path)
}
