package http

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/rollouts/rollout"
	"github.com/holdfast-db/holdfast/feature/rollouts/sitereport"
)

const rolloutsPath = "/v1/rollouts"

func (*fakeNode) PutReport(context.Context, sitereport.Entry, time.Duration) (bool, error) {
	return false, nil
}

func (*fakeNode) ListReports(context.Context, string) ([]command.SiteReport, error) { return nil, nil }

func (n *fakeNode) ServeRollouts(ctx context.Context, q rollout.Request) ([]command.Rollout, error) {
	if n.rollouts == nil {
		return nil, command.ErrNotReady
	}
	return n.rollouts(ctx, q)
}

type oneRollout struct{ changes int }

func (o *oneRollout) ServeRollouts(_ context.Context, q rollout.Request) ([]command.Rollout, error) {
	if q.Limited {
		return nil, command.ErrForbidden
	}
	if q.Changes() {
		o.changes++
	}
	return []command.Rollout{{
		ID: "r", From: "vault/", To: "shops/{site}/", Reason: "vault", Targets: []command.RolloutTarget{{Reason: "vault"}},
	}}, nil
}

func TestRollouts_AreLimitedWithoutAccessToTheSourceAndAllTargets(t *testing.T) {
	const source, targets = ` key_prefix "vault/" { policy = "read" }`, ` key_prefix "shops/" { policy = "write" }`
	for rules, want := range map[string]int{source + targets: 3, source: 0, targets: 0, source + targets + ` key "shops/9/a" { policy = "read" }`: 0} {
		s, leader := newGuarded(t), &oneRollout{}
		s.n.rollouts = leader.ServeRollouts
		token, _ := s.token(`operator = "write"` + rules)
		ask(t, s, "POST", rolloutsPath, `{"From":"vault/","To":"shops/{site}/"}`, "X-Consul-Token", token)
		var shown strings.Builder
		for _, r := range [][2]string{{"PUT", "/r/rollback"}, {"DELETE", "/r"}, {"GET", "/r"}, {"GET", ""}} {
			shown.WriteString(ask(t, s, r[0], rolloutsPath+r[1], nil, "X-Consul-Token", token).Body.String())
		}
		if leader.changes != want || (rules == targets && strings.Contains(shown.String(), "vault")) {
			t.Errorf("%s: %d changes, want %d; the responses are %s", rules, leader.changes, want, &shown)
		}
	}
}
