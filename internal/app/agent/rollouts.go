package agent

import (
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/node"
)

func rolloutMetrics(n *node.Node) []http.Metric {
	return []http.Metric{
		{Name: "holdfast_rollouts_active", Help: "Number of rollouts that are not over. It is 0 except on the leader.",
			Value: func() float64 { return float64(n.RolloutMetrics().Active) }},
		{Name: "holdfast_rollouts_halted", Help: "Rollouts that a failure has halted, until they are deleted or a later one completes at their target. It is 0 except on the leader.",
			Value: func() float64 { return float64(n.RolloutMetrics().Halted) }},
		{Name: "holdfast_rollouts_waiting_seconds", Help: "Longest time for which a rollout has waited for reports or an operator, without bake times. It is 0 except on the leader.",
			Value: func() float64 { return n.RolloutMetrics().Waiting.Seconds() }},
		{Name: "holdfast_rollout_sites_failed", Help: "Sites whose failure has halted the rollouts in holdfast_rollouts_halted, or at which the version of a completed rollout is failing.",
			Value: func() float64 { return float64(n.RolloutMetrics().FailedSites) }},
	}
}
