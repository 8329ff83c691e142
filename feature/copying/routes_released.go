package copying

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/acl"
)

// The CLIs of earlier releases compare a job with earlier ones through the routes in this file. The cluster keeps no such history.

// getCopies serves GET /v1/copies/PREFIX with an empty history.
func getCopies(x *http.Exchange) error {
	if err := x.Need(acl.Read, acl.Key, x.Root()+x.PathArg()); err != nil {
		return err
	}
	return x.ReplyValue(command.CopyHistory{Jobs: []command.Job{}})
}

// remember serves POST /v1/ended-jobs. It responds with the job, and stores nothing.
func (r *jobRequest) remember() (any, error) {
	job := command.Job{Created: time.Now().UTC(), Ended: true, JobProgress: command.JobProgress{State: command.JobDone}}
	err := r.decode(&job.JobSpec)
	job.From.Credentials, job.Owner = command.Credentials{}, command.Endpoint{}
	for i := range job.To {
		job.To[i].Credentials = command.Credentials{}
	}
	return job, err
}
