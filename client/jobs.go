package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

const (
	jobsPath = "/v1/jobs"
	// jobCheckTimeout is how long a node may take to try the other stores of a job.
	jobCheckTimeout = 30 * time.Second
	// followInterval is how often FollowJob asks while there are no new results, and followPatience for how long it does so in vain.
	followInterval = 100 * time.Millisecond
	followTimeout  = time.Minute
)

// StartJob has the cluster send, mirror or compare keys in the background. Errors: command.ErrInvalidJob,
// command.ErrMirrored, command.ErrForbidden, and command.ErrRemote when the other store does not answer.
func (c *Client) StartJob(ctx context.Context, spec command.JobSpec) (command.Job, error) {
	if spec.Keys != nil && len(spec.Keys) == 0 { // which would be sent as no list, and mean all
		return command.Job{}, command.ErrInvalidJob.With("its list of keys is empty")
	}
	return c.controlJob(ctx, http.MethodPost, jobsPath, spec)
}

// Jobs lists the jobs, the oldest first.
func (c *Client) Jobs(ctx context.Context) ([]command.Job, error) {
	return withoutMeta(call[[]command.Job](ctx, c, getRequest(jobsPath)))
}

// Job returns one job, or command.ErrJobNotFound.
func (c *Client) Job(ctx context.Context, id string) (command.Job, error) {
	return withoutMeta(call[command.Job](ctx, c, getRequest(jobsPath+"/"+id)))
}

// PauseJob stops a job until it is resumed. The target of a mirror stays read-only.
func (c *Client) PauseJob(ctx context.Context, id string) (command.Job, error) {
	return c.controlJob(ctx, http.MethodPut, jobsPath+"/"+id+"/pause", nil)
}

// ResumeJob runs a job anew, with the rights of this client's token. Credentials replace those for the other stores: one
// for all, or one for each.
func (c *Client) ResumeJob(ctx context.Context, id string, renewed ...command.Credentials) (command.Job, error) {
	return c.controlJob(ctx, http.MethodPut, jobsPath+"/"+id+"/resume", renewed)
}

// RenewJob is like ResumeJob, and can also replace the CAs and TLS server names of the other stores.
func (c *Client) RenewJob(ctx context.Context, id string, renewed ...command.JobRenewal) (command.Job, error) {
	return c.controlJob(ctx, http.MethodPut, jobsPath+"/"+id+"/resume", renewed)
}

// SwitchJob has a mirror end, and make its target writable, as soon as a comparison finds both sides equal.
func (c *Client) SwitchJob(ctx context.Context, id string) (command.Job, error) {
	return c.controlJob(ctx, http.MethodPut, jobsPath+"/"+id+"/switch", nil)
}

func (c *Client) controlJob(ctx context.Context, method, path string, body any) (command.Job, error) {
	return withoutMeta(callJSON[command.Job](ctx, c, request{method: method, path: path, write: true, wait: jobCheckTimeout}, body))
}

// EndJob stops a job and forgets it. The target of a mirror becomes writable as it is; with force it is not asked, and
// stays read-only.
func (c *Client) EndJob(ctx context.Context, id string, force bool) error {
	r := request{method: http.MethodDelete, path: jobsPath + "/" + id, write: true, wait: jobCheckTimeout}
	if force {
		r.query = param("force", "true")
	}
	_, err := c.doMeta(ctx, r, new(bool))
	return err
}

// JobResults returns the page of a job's results that follows the one whose Next is after, the first for "".
// command.ErrCompacted says that the node which ran it has them no more.
func (c *Client) JobResults(ctx context.Context, id, after string) (command.JobResults, error) {
	return withoutMeta(call[command.JobResults](ctx, c, request{method: http.MethodGet, path: jobsPath + "/" + id + "/results", query: param("after", after)}))
}

// Follow says what FollowJob tells, and until when. Each may be nil.
type Follow struct {
	// Result gets what the job did about each key. A run that takes over from another tells conflicts again.
	Result func(command.KeyResult) error
	// Missed is told when some results cannot be had. The job's counts have them all the same.
	Missed func(why error)
	// Until gets the job again and again, and ends the following by returning true.
	Until func(command.Job) bool
}

// FollowJob waits until a job is done or has failed, over changes of the leader and of the node that runs it, and returns
// it as it is then. The job goes on when ctx ends.
func (c *Client) FollowJob(ctx context.Context, id string, f Follow) (command.Job, error) {
	var page command.JobResults
	for answered := time.Now(); ; {
		job, err := c.Job(ctx, id)
		if errors.Is(err, command.ErrJobNotFound) || errors.Is(err, command.ErrForbidden) || err != nil && time.Since(answered) > followTimeout {
			return job, err
		}
		if err == nil {
			over := f.Until != nil && f.Until(job) || job.State.Over()
			missed, err := c.drainResults(ctx, id, &page, f.Result)
			if over && missed != nil && f.Missed != nil {
				f.Missed(missed)
			}
			if over || err != nil {
				return job, err
			}
			answered = time.Now()
		}
		if !retry.Sleep(ctx, followInterval) {
			return job, context.Cause(ctx)
		}
	}
}

// drainResults gives fn the results that there are behind a page, and leaves the last page there. err is fn's.
func (c *Client) drainResults(ctx context.Context, id string, page *command.JobResults, fn func(command.KeyResult) error) (missed, err error) {
	for more := fn != nil; more; more = len(page.Results) > 0 {
		next, missed := c.JobResults(ctx, id, page.Next)
		if missed != nil {
			return missed, nil
		}
		*page = next
		for _, r := range page.Results {
			if err := fn(r); err != nil {
				return nil, err
			}
		}
	}
	if page.Omitted > 0 {
		missed = fmt.Errorf("the node had no room for %d of them", page.Omitted)
	}
	return missed, nil
}

// Mirrors lists the prefixes of this cluster that other stores own.
func (c *Client) Mirrors(ctx context.Context) ([]command.MirrorStatus, error) {
	return withoutMeta(call[[]command.MirrorStatus](ctx, c, getRequest("/v1/mirrors")))
}

// ReleaseMirror makes the keys of a mirror this cluster's own, as they are, without asking the owner. Its job fails.
func (c *Client) ReleaseMirror(ctx context.Context, id string) error {
	_, err := c.delete(ctx, "/v1/mirrors/"+id)
	return err
}
