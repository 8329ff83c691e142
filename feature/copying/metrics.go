package copying

import (
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy/jobs"
	"github.com/holdfast-db/holdfast/http"
)

// totals sums up the jobs of this node.
type totals struct{ running, troubled, lagSeconds, lagChanges float64 }

func totalsOf(m *jobs.Manager) totals {
	t := totals{troubled: float64(m.FailedMirrors())}
	for _, p := range m.Running() {
		t.running++
		t.troubled += http.OneIf(p.Problem != "")
		if p.Lag != nil {
			t.lagSeconds, t.lagChanges = max(t.lagSeconds, p.Lag.Seconds), max(t.lagChanges, float64(p.Lag.Changes))
		}
	}
	return t
}

// Metrics are the metrics of the feature.
var Metrics = []http.MetricOf[totals]{
	http.Gauge("jobs_running", "Number of send, mirror and comparison jobs running on this node.",
		func(t totals) float64 { return t.running }),
	http.Gauge("jobs_troubled", "Jobs on this node that are waiting, stalled or have rejected keys, plus the cluster's failed mirrors.",
		func(t totals) float64 { return t.troubled }),
	http.Gauge("mirror_lag_seconds", "Largest lag of the mirrors that this node runs.",
		func(t totals) float64 { return t.lagSeconds }),
	http.Gauge("mirror_lag_changes", "Largest number of changes by which a mirror on this node is known to lag.",
		func(t totals) float64 { return t.lagChanges }),
}
