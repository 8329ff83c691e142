package fault

import (
	"context"
	"time"
)

// Impact describes what a fault does to the network for as long as it lasts.
type Impact struct {
	// Impaired are the directions that cannot be relied on.
	Impaired []Pair
	// Grey adds the checks of leadership and readiness. It is false for a clean partition and for random loss.
	Grey bool
	// Member is the member that a grey fault hits.
	Member string
	// RoundTrip, if positive, is the round trip added between Member and the voters.
	RoundTrip time.Duration
}

// Monitor sends requests to a cluster during network faults and checks that it makes progress.
type Monitor interface {
	// AwaitHealthy waits until the cluster has recovered from earlier faults, before the named
	// fault starts. It returns false if that takes too long.
	AwaitHealthy(ctx context.Context, fault string) bool
	// Observe sends requests until the given time. If check is true, the fault acts alone on a
	// cluster that was healthy, and the monitor checks the responses.
	Observe(ctx context.Context, fault string, impact Impact, until time.Time, check bool)
}

// minCheckedDuration is the minimum duration of a fault for which a Monitor checks progress. A
// shorter fault leaves too little time to check that writes resume within 5 s.
const minCheckedDuration = 7 * time.Second

// Checkable reports whether the fault can last long enough for a Monitor to check progress.
func (f Fault) Checkable() bool { return f.Static && f.MaxDuration >= minCheckedDuration }

// Monitored returns the plan with m as the monitor of each step.
func Monitored(plan []Step, m Monitor) []Step {
	monitored := make([]Step, len(plan))
	for i, step := range plan {
		step.Monitor = m
		monitored[i] = step
	}
	return monitored
}
