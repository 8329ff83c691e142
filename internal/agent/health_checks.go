package agent

import "github.com/holdfast-db/holdfast/internal/health"

// healthChecks returns the checks of the features, which the leader runs.
func (r *nodeRun) healthChecks() []health.Check { return nil }
