package http

import (
	"context"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/rollouts/rollout"
)

// harmfulRollouts plans a rollout with both kinds of effects, and records the ones that start.
type harmfulRollouts struct{ started []command.RolloutSpec }

func (h *harmfulRollouts) ServeRollouts(_ context.Context, q rollout.Request) ([]command.Rollout, error) {
	if q.Changes() {
		h.started = append(h.started, q.Spec)
	}
	return []command.Rollout{{Discards: "b/own", Hazards: []string{"most keys"}}}, nil
}

func TestRolloutStart_NeedsItsEffectsAccepted(t *testing.T) {
	s, engine := newLoginServer(t), new(harmfulRollouts)
	s.n.rollouts = engine.ServeRollouts
	for path, status := range map[string]int{"plan/rollouts": 200, "rollouts": 409, "rollouts?allow=overwrite": 409, "rollouts?allow=overwrite,mass-delete": 200} {
		wantCode(t, path, ask(t, s, "POST", "/v1/"+path, `{"From": "a/", "To": "b/{site}/"}`, "X-Consul-Token", s.root), status, "b/own")
	}
	if len(engine.started) != 1 || engine.started[0].Force { // Force would also overwrite later changes.
		t.Errorf("started %+v", engine.started)
	}
}
