package client

import (
	"context"
	"net/http"
	"strconv"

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
// that would exceed it fails with [ErrQuotaExceeded]. With a prefix such as "shops/{site}/",
// each site gets an allowance of its own.
func (c *Client) SetQuota(ctx context.Context, prefix string, limits command.QuotaLimits) (Meta, error) {
	path, err := keyPath(quotasPath+"/", "prefix", prefix)
	if err != nil {
		return Meta{}, err
	}
	return withoutValue(callJSON[bool](ctx, c, withModifyIndex(ctx, request{method: http.MethodPut, path: path, write: true}), limits))
}

// DeleteQuota removes the quota that has exactly the given prefix. It returns
// [ErrKeyNotFound] if there is none.
func (c *Client) DeleteQuota(ctx context.Context, prefix string) (Meta, error) {
	path, err := keyPath(quotasPath+"/", "prefix", prefix)
	if err != nil {
		return Meta{}, err
	}
	return c.delete(ctx, path)
}

type modifyIndexKey struct{}

// WithModifyIndex returns a context with which [Client.SetQuota], [Client.SetBackup] and [Client.SetJournalRequirement] fail with
// the error code "changed" unless the setting has the given index. Zero means that it must not exist.
func WithModifyIndex(ctx context.Context, index uint64) context.Context {
	return context.WithValue(ctx, modifyIndexKey{}, index)
}

func withModifyIndex(ctx context.Context, r request) request {
	if index, ok := ctx.Value(modifyIndexKey{}).(uint64); ok {
		r.query.Set("cas", strconv.FormatUint(index, 10))
	}
	return r
}

// Usage reports which tokens and login subjects use the cluster's shared resources. It needs operator:read.
// An edge reports only on itself, and sets Meta.Edge.
func (c *Client) Usage(ctx context.Context) (command.Usage, Meta, error) {
	return call[command.Usage](ctx, c, getRequest("/v1/usage"))
}
