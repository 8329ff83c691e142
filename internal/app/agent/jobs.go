package agent

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/internal/feature/copying/remotecopy/jobs"
)

// newJobs creates the manager that runs sends and mirrors. r.api, which authorizes their tokens, is
// set before any job runs.
func (r *nodeRun) newJobs(n jobs.Node) *jobs.Manager {
	return jobs.New(jobs.Config{
		Node: n, Self: r.info.self, Dir: r.cfg.DataDir, MayRun: r.node.MayRunJobs,
		Server: func(a command.Author) *remotecopy.Server { return r.api.CopyServer(a) },
		Dial:   r.host.Dial, WANRate: r.cfg.WANRate, Log: r.log.Named("jobs"),
	})
}

// handleJobsCall serves the job requests of other members. r.jobs is set by then, because the node
// serves peers only after the manager has been created.
func (r *nodeRun) handleJobsCall(ctx context.Context, request []byte) ([]byte, error) {
	return r.jobs.HandlePeerRequest(ctx, request)
}

func jobMetrics(m *jobs.Manager) []http.Metric {
	over := func(step func(acc float64, p *command.JobProgress) float64) func() float64 {
		return func() (value float64) {
			for _, p := range m.Running() {
				if p.Lag == nil {
					p.Lag = &command.MirrorLag{}
				}
				value = step(value, &p)
			}
			return value
		}
	}
	troubled := over(func(acc float64, p *command.JobProgress) float64 { return acc + oneIf(p.Problem != "") })
	return []http.Metric{
		{Name: "holdfast_jobs_running", Help: "Number of send, mirror and comparison jobs running on this node.",
			Value: over(func(acc float64, _ *command.JobProgress) float64 { return acc + 1 })},
		{Name: "holdfast_jobs_troubled", Help: "Jobs on this node that are waiting, stalled or have rejected keys, plus the cluster's failed mirrors.",
			Value: func() float64 { return troubled() + float64(m.FailedMirrors()) }},
		{Name: "holdfast_mirror_lag_seconds", Help: "Largest lag of the mirrors that this node runs.",
			Value: over(func(acc float64, p *command.JobProgress) float64 { return max(acc, p.Lag.Seconds) })},
		{Name: "holdfast_mirror_lag_changes", Help: "Largest number of changes by which a mirror on this node is known to lag.",
			Value: over(func(acc float64, p *command.JobProgress) float64 { return max(acc, float64(p.Lag.Changes)) })},
	}
}
