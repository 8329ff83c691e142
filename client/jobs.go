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
	// jobCheckTimeout is the extra time that a node may need to test its connections to a job's
	// remote stores.
	jobCheckTimeout = 30 * time.Second
	// jobCompareTimeout is the extra time in which a node may compare the stores to find a job's effects.
	jobCompareTimeout = time.Hour
	// followInterval is the polling interval of FollowJob. followTimeout is how long FollowJob
	// keeps polling while its requests fail.
	followInterval = 100 * time.Millisecond
	followTimeout  = time.Minute
)

// StartJob starts a background job that sends, mirrors or compares keys between stores, and returns
// the job without waiting for it to finish. Use [Client.FollowJob] to wait.
//
// It returns [ErrInvalidJob] if spec is invalid, [ErrMirrored] if the target keys
// already belong to a mirror, [ErrForbidden] if the token lacks the necessary rights, and
// [ErrRemote] if a remote store does not respond.
func (c *Client) StartJob(ctx context.Context, spec command.JobSpec) (command.Job, error) {
	// An empty list would be omitted from the JSON, and the job would then cover all keys.
	if spec.Keys != nil && len(spec.Keys) == 0 {
		return command.Job{}, command.ErrInvalidJob.With("its list of keys is empty")
	}
	r := request{method: http.MethodPost, path: jobsPath, write: true, wait: jobCheckTimeout}
	if spec.Kind == command.JobSend || spec.Replace {
		r.wait = jobCompareTimeout
	}
	return withoutMeta(callJSON[command.Job](ctx, c, r, spec))
}

// Jobs returns all jobs, oldest first.
func (c *Client) Jobs(ctx context.Context) ([]command.Job, error) {
	return withoutMeta(call[[]command.Job](ctx, c, getRequest(jobsPath)))
}

// Job returns the job with the given ID, or [ErrJobNotFound].
func (c *Client) Job(ctx context.Context, id string) (command.Job, error) {
	return withoutMeta(call[command.Job](ctx, c, getRequest(jobsPath+"/"+id)))
}

// PauseJob suspends a job until [Client.ResumeJob] is called, and returns the updated job. The
// target of a paused mirror stays read-only.
func (c *Client) PauseJob(ctx context.Context, id string) (command.Job, error) {
	return c.controlJob(ctx, http.MethodPut, jobsPath+"/"+id+"/pause", nil)
}

// ResumeJob restarts a job with the rights of this client's token, and returns the updated job. If
// renewed is not empty, it replaces the credentials for the remote stores. Pass either one value
// for all stores or one value for each.
func (c *Client) ResumeJob(ctx context.Context, id string, renewed ...command.Credentials) (command.Job, error) {
	return c.controlJob(ctx, http.MethodPut, jobsPath+"/"+id+"/resume", renewed)
}

// RenewJob is like [Client.ResumeJob], but can also replace the CAs and TLS server names of the
// remote stores.
func (c *Client) RenewJob(ctx context.Context, id string, renewed ...command.JobRenewal) (command.Job, error) {
	return c.controlJob(ctx, http.MethodPut, jobsPath+"/"+id+"/resume", renewed)
}

// SwitchJob requests the cutover of a mirror. As soon as a comparison finds the source and the
// target equal, the job finishes and the target becomes writable. Use [Client.FollowJob] to wait
// for that.
//
// If a key would lose its session, lease or TTL, or a lock is in use, the job fails and the target stays read-only, unless
// ctx accepts that with [AllowEffects]. Locks then stay paused as after [Client.ReleaseMirror].
func (c *Client) SwitchJob(ctx context.Context, id string) (command.Job, error) {
	return c.controlJob(ctx, http.MethodPut, jobsPath+"/"+id+"/switch", nil)
}

func (c *Client) controlJob(ctx context.Context, method, path string, body any) (command.Job, error) {
	return withoutMeta(callJSON[command.Job](ctx, c, request{method: method, path: path, write: true, wait: jobCheckTimeout}, body))
}

// EndJob stops and deletes a job. The target of a mirror keeps its current data and becomes
// writable, as after [Client.ReleaseMirror]. If force is true, the target is not contacted and
// stays read-only.
func (c *Client) EndJob(ctx context.Context, id string, force bool) error {
	r := request{method: http.MethodDelete, path: jobsPath + "/" + id, write: true, wait: jobCheckTimeout}
	if force {
		r.query = param("force", "true")
	}
	_, err := c.doMeta(ctx, r, new(bool))
	return err
}

// JobResults returns one page of a job's per-key results. The last argument selects the page: pass
// "" for the first page, and the Next field of a page for the following one. It returns
// [ErrCompacted] if the node that ran the job no longer has the results.
func (c *Client) JobResults(ctx context.Context, id, after string) (command.JobResults, error) {
	return withoutMeta(call[command.JobResults](ctx, c, request{method: http.MethodGet, path: jobsPath + "/" + id + "/results", query: param("after", after)}))
}

// Follow holds the callbacks of [Client.FollowJob], which calls them on the calling goroutine. Any
// of them may be nil.
type Follow struct {
	// Result is called with the outcome for each key. If it returns an error, FollowJob returns
	// that error. A conflict may be reported again when a new run of the job takes over from an
	// earlier one.
	Result func(command.KeyResult) error
	// Missed is called before FollowJob returns if some results could not be retrieved. The job's
	// counts still include those results.
	Missed func(why error)
	// Until is called with the job's status after each poll. If it returns true, FollowJob returns.
	Until func(command.Job) bool
}

// FollowJob polls a job until it has finished or failed, and returns its last status. A failed job
// is not an error, so check the job's State. FollowJob tolerates leader changes and the job's move
// to another node. If ctx is done, it returns the context's cause and the job keeps running.
//
// It returns an error that a retry cannot fix, such as [ErrJobNotFound] or [ErrForbidden], immediately,
// and other errors after requests have failed for a minute.
func (c *Client) FollowJob(ctx context.Context, id string, f Follow) (command.Job, error) {
	var page command.JobResults
	for answered := time.Now(); ; {
		job, err := c.Job(ctx, id)
		permanent := errors.Is(err, command.ErrJobNotFound) || errors.Is(err, command.ErrForbidden) || IsRejected(err) || isMisconfigured(err)
		if permanent || (err != nil && time.Since(answered) > followTimeout) {
			return job, err
		}
		if err == nil {
			over := (f.Until != nil && f.Until(job)) || job.State.Over()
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

// drainResults calls fn for all available results that follow the given page, and updates *page to
// the last page that it read. The first returned error explains why some results are unavailable.
// The second is the error from fn.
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
		missed = fmt.Errorf("the node had no room to keep %d of the results", page.Omitted)
	}
	return missed, nil
}

// Mirrors returns the prefixes in this cluster that are read-only mirrors of other stores.
func (c *Client) Mirrors(ctx context.Context) ([]command.MirrorStatus, error) {
	return withoutMeta(call[[]command.MirrorStatus](ctx, c, getRequest("/v1/mirrors")))
}

// ReleaseMirror makes the keys of a mirror in this cluster writable, with their current values. It
// does not contact the source. The job that feeds the mirror then fails. If the source may have granted
// locks on the keys, those locks stay paused until [Client.SetLockPause] ends the pause.
func (c *Client) ReleaseMirror(ctx context.Context, id string) error {
	_, err := c.delete(ctx, "/v1/mirrors/"+id)
	return err
}
