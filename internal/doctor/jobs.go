package doctor

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
)

// Jobs are those between clusters, without their prefixes and the texts of problems, which name keys.
type Jobs struct {
	// Unexamined is why the leader did not list them.
	Unexamined string `json:",omitempty"`
	All        []Job
}

// Job is how one of them does.
type Job struct {
	ID    string
	Kind  command.JobKind
	State command.JobState
}

func (j *Jobs) ask(ctx context.Context, dial Dial, address string) error {
	c, err := dial(address)
	if err != nil {
		return err
	}
	defer c.Close()
	jobs, err := c.Jobs(ctx)
	for _, job := range jobs {
		j.All = append(j.All, Job{job.ID, job.Kind, job.State})
	}
	return err
}

func (j Jobs) diagnose(r reporter) {
	if j.Unexamined != "" {
		r.add(Note, "jobs", "ask with a --token that may read the operator's", "jobs are not examined: %s", j.Unexamined)
	}
	for _, job := range j.All {
		switch job.State {
		case command.JobFailed:
			r.add(Warning, "jobs", "mend what holdfast jobs names and resume it, or remove it", "the %s job %s has failed", job.Kind, job.ID)
		case command.JobWaiting:
			r.add(Warning, "jobs", "mend what holdfast jobs names", "the %s job %s cannot go on", job.Kind, job.ID)
		}
	}
}
