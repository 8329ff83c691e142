package rollouts

import (
	"cmp"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/rollouts/rollout"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/condition"
)

// maxRolloutWait is how long a rollout may wait before it counts as stalled.
const maxRolloutWait = 30 * time.Minute

// conditions returns the conditions of the rollouts that need an operator.
func conditions(all []rollout.Summary) []command.Condition {
	var l condition.List
	for _, r := range all {
		var kind *condition.Kind
		halted := r.Halted && !r.Resolved
		restored := r.State == command.RolloutRolledBack && !r.Inexact && r.Failing == 0
		switch {
		case halted && restored:
			kind = condition.RolloutRolledBack
		case halted:
			kind = condition.RolloutHalted
		case r.Failing > 0:
			kind = condition.RolloutFailing
		case r.State == command.RolloutPaused, r.State == command.RolloutRollingBack, r.State == command.RolloutComplete && r.Reason != "":
			kind = condition.RolloutWaiting
		case r.Waiting > maxRolloutWait:
			kind = condition.RolloutStalled
		default:
			continue
		}
		l.Add(kind, condition.Named(r.ID), "%s", cmp.Or(r.Reason, string(r.State)))
	}
	return l
}

// Metrics are the metrics of the feature.
var Metrics = []http.MetricOf[rollout.Metrics]{
	http.Gauge("rollouts_active", "Number of rollouts that are not over. It is 0 except on the leader.",
		func(m rollout.Metrics) float64 { return float64(m.Active) }),
	http.Gauge("rollouts_halted",
		"Rollouts that a failure has halted, until they are deleted or a later one completes at their target. It is 0 except on the leader.",
		func(m rollout.Metrics) float64 { return float64(m.Halted) }),
	http.Gauge("rollouts_waiting_seconds",
		"Longest time for which a rollout has waited for reports or an operator, without bake times. It is 0 except on the leader.",
		func(m rollout.Metrics) float64 { return m.Waiting.Seconds() }),
	http.Gauge("rollout_sites_failed",
		"Sites whose failure has halted the rollouts in holdfast_rollouts_halted, or at which the version of a completed rollout is failing.",
		func(m rollout.Metrics) float64 { return float64(m.FailedSites) }),
}
