package client

import (
	"context"
	"net/http"

	"github.com/holdfast-db/holdfast/command"
)

const rolloutsPath = "/v1/rollouts"

// StartRollout starts a rollout, and returns without waiting for its first wave.
func (c *Client) StartRollout(ctx context.Context, spec command.RolloutSpec) (command.Rollout, error) {
	return withoutMeta(callJSON[command.Rollout](ctx, c, request{method: http.MethodPost, path: rolloutsPath, write: true}, spec))
}

// PlanRollout returns what [Client.StartRollout] would do, and changes nothing.
func (c *Client) PlanRollout(ctx context.Context, spec command.RolloutSpec) (command.Rollout, error) {
	return withoutMeta(callJSON[command.Rollout](ctx, c, request{method: http.MethodPost, path: rolloutsPath + "/plan"}, spec))
}

// Rollouts returns the rollouts, oldest first, without their targets.
func (c *Client) Rollouts(ctx context.Context) ([]command.Rollout, error) {
	return withoutMeta(call[[]command.Rollout](ctx, c, getRequest(rolloutsPath)))
}

// Rollout returns the status of a rollout and of each of its sites.
func (c *Client) Rollout(ctx context.Context, id string) (command.Rollout, error) {
	return withoutMeta(call[command.Rollout](ctx, c, getRequest(rolloutsPath+"/"+id)))
}

// ControlRollout pauses, resumes, approves or rolls back a rollout, and returns its new status. With force, an
// approval passes a wave that lacks reports, and a rollback overwrites keys that have been changed since.
func (c *Client) ControlRollout(ctx context.Context, id string, action command.RolloutAction, force bool) (command.Rollout, error) {
	r := request{method: http.MethodPut, path: rolloutsPath + "/" + id + "/" + string(action), write: true}
	if force {
		r.query.Set("force", "")
	}
	return withoutMeta(call[command.Rollout](ctx, c, r))
}

// DeleteRollout forgets a rollout that is over. The sites keep their keys, but new sites no longer get its version.
func (c *Client) DeleteRollout(ctx context.Context, id string) error {
	_, _, err := call[bool](ctx, c, request{method: http.MethodDelete, path: rolloutsPath + "/" + id, write: true})
	return err
}
