package client

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
)

const (
	lockoutsPath   = "/v1/operator/lockouts"
	joinTokensPath = "/v1/operator/join-tokens"
)

// LockOut removes a host or a site from the cluster and invalidates its certificates and join
// tokens. The Gaps field of the result lists any ways in which the host can still gain access,
// which the operator must close. The request must reach a voter.
func (c *Client) LockOut(ctx context.Context, r command.LockoutRequest) (command.LockoutResult, Meta, error) {
	return callJSON[command.LockoutResult](ctx, c, putRequest(lockoutsPath, ""), r)
}

// Lockouts returns the active lockouts.
func (c *Client) Lockouts(ctx context.Context) ([]command.Lockout, Meta, error) {
	return call[[]command.Lockout](ctx, c, getRequest(lockoutsPath))
}

// LiftLockout deletes the lockout named "SITE" or "SITE/NODE", which makes the older credentials valid again.
func (c *Client) LiftLockout(ctx context.Context, name string) (Meta, error) {
	return c.delete(ctx, lockoutsPath+"/"+name)
}

// JoinTokens returns the join tokens that were registered or revoked, and the single-use tokens
// that were used.
func (c *Client) JoinTokens(ctx context.Context) ([]command.JoinTokenRecord, Meta, error) {
	return call[[]command.JoinTokenRecord](ctx, c, getRequest(joinTokensPath))
}

// RecordJoinToken registers a join token, and revokes it if t.Revoked is set.
func (c *Client) RecordJoinToken(ctx context.Context, t command.JoinTokenRecord) (Meta, error) {
	return withoutValue(callJSON[bool](ctx, c, putRequest(joinTokensPath, ""), t))
}

// RevokeJoinToken revokes a token that [Client.JoinTokens] lists. Nodes that have already joined
// with it are not affected.
func (c *Client) RevokeJoinToken(ctx context.Context, id string) (Meta, error) {
	return c.delete(ctx, joinTokensPath+"/"+id)
}
