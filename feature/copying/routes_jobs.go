package copying

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/http"
)

// Jobs manages the cluster's sends, mirrors and comparisons. The by argument identifies the caller.
// A job reads and writes this cluster with the permissions of that caller's token.
type Jobs interface {
	List(ctx context.Context) ([]command.Job, error)
	// Effects and SwitchEffects add the effects of Create and Switch to a plan.
	Effects(ctx context.Context, p *command.Plan, by command.Author, spec command.JobSpec, planKeys remotecopy.KeyPlanner) error
	SwitchEffects(ctx context.Context, p *command.Plan, id string) error
	Get(ctx context.Context, id string) (command.Job, error)
	// Results returns a command.JobResults encoded as JSON.
	Results(ctx context.Context, by command.Author, id, after string) (json.RawMessage, error)
	Create(ctx context.Context, by command.Author, spec command.JobSpec) (command.Job, error)
	Pause(ctx context.Context, id string) (command.Job, error)
	Resume(ctx context.Context, by command.Author, id string, renewed []command.JobRenewal) (command.Job, error)
	Switch(ctx context.Context, id string, lifetime, breakLock bool) (command.Job, error)
	End(ctx context.Context, by command.Author, id string, abandon bool) error
}

const (
	jobsPath = "/v1/jobs"
	// maxJob is the maximum size of a job's description in bytes, including its list of keys.
	maxJob = 1 << 20
)

// jobRequest is the state of one request to /v1/jobs.
type jobRequest struct {
	x    *http.Exchange
	ctx  context.Context
	jobs Jobs
	by   command.Author
	id   string
}

func (a *api) jobHandler(respond func(*jobRequest) (any, error)) http.HandlerFunc {
	return func(x *http.Exchange) error {
		id, _, _ := strings.Cut(strings.TrimPrefix(x.Request.URL.Path, jobsPath+"/"), "/")
		by, err := x.Author(x.Identity())
		if err != nil {
			return err
		}
		return x.ReplyOrFail(respond(&jobRequest{x, x.Context(), a.jobs, by, id}))
	}
}

func (r *jobRequest) list() (any, error) {
	jobs, err := r.jobs.List(r.ctx)
	for i := range jobs {
		jobs[i] = visibleJob(r.x, jobs[i])
	}
	return jobs, err
}

func (r *jobRequest) get() (any, error) {
	job, err := r.jobs.Get(r.ctx, r.id)
	return visibleJob(r.x, job), err
}

func (r *jobRequest) pause() (any, error) { return r.changeState(r.jobs.Pause) }

func (r *jobRequest) switchOver() (any, error) {
	force, err := r.x.Query.Boolean(http.ParamForce)
	if err != nil {
		return nil, err
	}
	if err := r.reviewSwitch(force); err != nil {
		return nil, err
	}
	return r.changeState(func(ctx context.Context, id string) (command.Job, error) {
		return r.jobs.Switch(ctx, id, r.x.Allows(command.EffectLifetime), force || r.x.Allows(command.EffectBreakLock))
	})
}

// changeState applies change to the job, and records its old and new state in the audit log.
func (r *jobRequest) changeState(change func(ctx context.Context, id string) (command.Job, error)) (any, error) {
	before := r.jobForAudit()
	job, err := change(r.ctx, r.id)
	r.x.NoteChange("state of job "+r.id, before.State, job.State)
	return visibleJob(r.x, job), err
}

// jobForAudit returns the job before a change. If the job cannot be read, the change itself reports the error.
func (r *jobRequest) jobForAudit() (job command.Job) {
	if r.x.Auditing() {
		job, _ = r.jobs.Get(r.ctx, r.id)
	}
	return job
}

func (r *jobRequest) results() (any, error) {
	if err := r.checkReadable(func(*command.Job) bool { return true }); err != nil {
		return nil, err
	}
	return r.jobs.Results(r.ctx, r.by, r.id, r.x.Query.Get(http.ParamAfter))
}

// checkReadable rejects a request about a job if the token may not read the job's keys. It applies
// only if the function usesKeys reports that the request makes use of those keys. Without this
// check the job would fail later, with an error that reveals its prefix.
func (r *jobRequest) checkReadable(usesKeys func(*command.Job) bool) error {
	if r.x.MayReadTree("") {
		return nil
	}
	job, err := r.jobs.Get(r.ctx, r.id)
	if err == nil && usesKeys(&job) && !mayReadJob(r.x, &job) {
		return remotecopy.Forbidden("the token may not read all keys of job %s", r.id)
	}
	return err
}

func (r *jobRequest) end() (any, error) {
	abandon, err := r.x.Query.Boolean(http.ParamForce)
	if err != nil {
		return nil, err
	}
	releases := func(j *command.Job) bool {
		return !abandon && j.Kind == command.JobMirror && j.State != command.JobDone
	}
	if err := r.checkReadable(releases); err != nil {
		return nil, err
	}
	if err := r.x.Review(func(p *command.Plan) error {
		job, err := r.jobs.Get(r.ctx, r.id)
		if releases(&job) {
			p.Add(remotecopy.ReleaseEffects(job.SourceGuarantees)...)
		}
		return err
	}); err != nil {
		return nil, err
	}
	r.x.NoteChange("job", auditedJob(r.jobForAudit()), nil)
	return true, r.jobs.End(r.ctx, r.by, r.id, abandon)
}

// auditedJob describes a job in the audit log, without its list of keys and its CA certificates.
func auditedJob(job command.Job) any {
	return struct {
		ID                          string
		Kind                        command.JobKind
		Mode                        command.SendMode `json:",omitempty"`
		From, To                    string
		Except                      []string `json:",omitempty"`
		FirstRevision, LastRevision uint64   `json:",omitempty"`
		Replace                     bool     `json:",omitempty"`
	}{job.ID, job.Kind, job.Mode, job.From.String(), fmt.Sprint(job.To), job.Except, job.FirstRevision, job.LastRevision, job.Replace}
}

func (r *jobRequest) create() (any, error) {
	var spec command.JobSpec
	if err := r.decode(&spec); err != nil {
		return nil, err
	}
	if spec.Keys != nil && len(spec.Keys) == 0 {
		return nil, http.BadRequest("Invalid job: its list of keys is empty").Advise("omit the list to send all keys")
	}
	if err := r.reviewCreate(spec); err != nil {
		return nil, err
	}
	job, err := r.jobs.Create(r.ctx, r.by, spec)
	r.x.NoteObject(job.ID, fmt.Sprintf("%s from %v to %v", job.Kind, job.From, job.To))
	r.x.NoteChange("job", nil, auditedJob(job))
	return job, err
}

func (r *jobRequest) resume() (any, error) {
	var renewed []command.JobRenewal
	if err := r.decode(&renewed); err != nil {
		return nil, err
	}
	if err := r.checkReadable(func(*command.Job) bool { return true }); err != nil { // the job gets the caller's rights
		return nil, err
	}
	return r.changeState(func(ctx context.Context, id string) (command.Job, error) {
		return r.jobs.Resume(ctx, r.by, id, renewed)
	})
}

// decode reads the body, if there is one.
func (r *jobRequest) decode(into any) error {
	body, err := r.x.ReadBody(maxJob, "Job is too large", "split its list of keys, or send a prefix")
	if err == nil && len(body) > 0 {
		if err = http.DecodeStrictly(body, into); err != nil {
			err = http.BadRequest("Invalid job: " + err.Error())
		}
	}
	return err
}
