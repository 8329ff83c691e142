package doctor

import (
	"context"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

// Jobs describes the cluster's sends, mirrors and comparisons. It omits their prefixes and problem
// texts, which contain key names.
type Jobs struct {
	// Unexamined is the reason why the jobs could not be listed.
	Unexamined string `json:",omitempty"`
	denied     bool   // the token lacks permission
	All        []Job
}

// Job is the status of one job.
type Job struct {
	ID    string
	Kind  command.JobKind
	State command.JobState
	// Troubled is set if the job reports a problem, such as rejected keys or a stall.
	Troubled bool `json:",omitempty"`
	// LagSeconds is how far a mirror's target is behind.
	LagSeconds float64 `json:",omitempty"`
}

// mirrorLagLimit is the lag above which a mirror is reported. The alerting rules use the same limit.
const mirrorLagLimit = 5 * time.Minute

func (j *Jobs) fetch(ctx context.Context, c *client.Client) error {
	jobs, err := c.Jobs(ctx)
	for _, job := range jobs {
		summary := Job{ID: job.ID, Kind: job.Kind, State: job.State, Troubled: job.Problem != ""}
		if job.Lag != nil {
			summary.LagSeconds = job.Lag.Seconds
		}
		j.All = append(j.All, summary)
	}
	return err
}

func (j Jobs) diagnose(r reporter) {
	if j.Unexamined != "" {
		r.add(Note, "jobs", unexaminedRemedy(j.denied), "cannot check the jobs: %s", j.Unexamined)
	}
	for _, job := range j.All {
		switch lag := time.Duration(job.LagSeconds) * time.Second; {
		case job.State == command.JobFailed:
			r.add(Warning, "jobs", "fix the problem that holdfast copy jobs shows and resume the job, or stop it with holdfast copy jobs end", "the %s job %s has failed", job.Kind, job.ID)
		case job.State == command.JobWaiting:
			r.add(Warning, "jobs", "fix the problem that holdfast copy jobs shows", "the %s job %s cannot continue", job.Kind, job.ID)
		case job.Troubled:
			r.add(Warning, "jobs", "run holdfast copy jobs show "+job.ID, "the %s job %s is stalled, or its target rejects keys", job.Kind, job.ID)
		case lag > mirrorLagLimit:
			r.add(Warning, "jobs", "run holdfast copy jobs show "+job.ID, "the target of mirror %s is up to %v behind", job.ID, lag)
		case job.State == command.JobPaused && job.Kind == command.JobMirror:
			r.add(Note, "jobs", "run holdfast copy jobs resume "+job.ID, "mirror %s is paused, so its target receives no changes", job.ID)
		}
	}
}
