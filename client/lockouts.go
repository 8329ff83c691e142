package client

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/holdfast-db/holdfast/command"
)

const (
	lockoutsPath   = "/v1/operator/lockouts"
	joinTokensPath = "/v1/operator/join-tokens"
)

// LockOut removes a host or a site from the cluster and invalidates its certificates and join tokens. If the result
// has Gaps, the host can still get in until they are closed. The request must reach a voter.
func (c *Client) LockOut(ctx context.Context, r command.LockoutRequest) (result command.LockoutResult, meta Meta, err error) {
	meta, err = c.putAdmission(ctx, lockoutsPath, r, &result)
	return result, meta, err
}

// Lockouts lists the lockouts that are in force.
func (c *Client) Lockouts(ctx context.Context) (all []command.Lockout, meta Meta, err error) {
	meta, err = c.ask(ctx, request{method: http.MethodGet, path: lockoutsPath}, &all)
	return all, meta, err
}

// LiftLockout deletes the lockout named "SITE" or "SITE/NODE", which makes the older credentials valid again.
func (c *Client) LiftLockout(ctx context.Context, name string) (Meta, error) {
	return c.ask(ctx, request{method: http.MethodDelete, path: lockoutsPath + "/" + name, write: true}, new(bool))
}

// JoinTokens lists the join tokens that were registered or revoked, and the single-use tokens that were used.
func (c *Client) JoinTokens(ctx context.Context) (all []command.JoinTokenRecord, meta Meta, err error) {
	meta, err = c.ask(ctx, request{method: http.MethodGet, path: joinTokensPath}, &all)
	return all, meta, err
}

// RecordJoinToken registers a join token, and revokes it if t.Revoked is set.
func (c *Client) RecordJoinToken(ctx context.Context, t command.JoinTokenRecord) (Meta, error) {
	return c.putAdmission(ctx, joinTokensPath, t, new(bool))
}

// RevokeJoinToken revokes a token that JoinTokens lists. Nodes that have joined with it are not affected.
func (c *Client) RevokeJoinToken(ctx context.Context, id string) (Meta, error) {
	return c.ask(ctx, request{method: http.MethodDelete, path: joinTokensPath + "/" + id, write: true}, new(bool))
}

func (c *Client) putAdmission(ctx context.Context, path string, value, result any) (Meta, error) {
	body, err := json.Marshal(value)
	if err != nil {
		return Meta{}, err
	}
	return c.ask(ctx, request{method: http.MethodPut, path: path, body: body, kind: "application/json", write: true}, result)
}
