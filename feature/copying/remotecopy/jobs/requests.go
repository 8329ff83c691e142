package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/internal/httpwire/route"
)

// A cluster can have up to maxJobs jobs. When a job is created, the oldest completed jobs are
// removed so that at most keptDone of them remain.
const (
	maxJobs  = 256
	keptDone = 32
)

// List returns all jobs, oldest first.
func (m *Manager) List(ctx context.Context) ([]command.Job, error) {
	return m.ListWith(ctx, command.ReadConsistent)
}

// ListWith is like List, but reads in the given mode.
func (m *Manager) ListWith(ctx context.Context, mode command.ReadMode) ([]command.Job, error) {
	records, err := command.ReadWith(ctx, m.Node, mode, readRecords)
	if err != nil {
		return nil, err
	}
	return m.withProgress(ctx, records...)
}

// Get returns one job.
func (m *Manager) Get(ctx context.Context, id string) (command.Job, error) {
	r, err := m.record(ctx, id)
	if err != nil {
		return command.Job{}, err
	}
	jobs, err := m.withProgress(ctx, r)
	return jobs[0], err
}

// withProgress returns the job for each record, including the progress last reported to the leader.
// The result has one job per record even if there is an error.
func (m *Manager) withProgress(ctx context.Context, records ...*record) (jobs []command.Job, err error) {
	var leases []command.TaskLease
	if slices.ContainsFunc(records, (*record).runnable) {
		leases, err = m.Node.TaskLeases(ctx)
	}
	jobs = make([]command.Job, len(records))
	for i, r := range records {
		jobs[i] = r.job(leases)
	}
	return jobs, err
}

// Create creates a job that runs with the permissions of the given author. It contacts all stores
// first, so that a wrong address or token is reported immediately. For a mirror, it also takes
// ownership of the target's keys.
func (m *Manager) Create(ctx context.Context, by command.Author, spec command.JobSpec) (command.Job, error) {
	spec.Reason = cmp.Or(spec.Reason, by.Reason)
	if err := Complete(&spec); err != nil {
		return command.Job{}, err
	}

	r := &record{Spec: spec, Created: time.Now().UTC(), Author: by}
	var credentials []command.Credentials
	for _, e := range endpoints(&r.Spec) {
		credentials, e.Credentials = append(credentials, e.Credentials), command.Credentials{}
	}
	r.Spec.Owner.Credentials = command.Credentials{}

	if err := m.prepareNew(ctx, r); err != nil {
		return command.Job{}, err
	}
	if err := m.mayChange(ctx, spec.ID); err != nil {
		return command.Job{}, err
	}
	if err := m.keys.seal(r, credentials); err != nil {
		return command.Job{}, err
	}

	t, err := m.open(ctx, r, &remotecopy.Counter{})
	if err != nil {
		return command.Job{}, err
	}
	defer t.close()
	from, to, err := t.Check(ctx)
	if err != nil {
		return command.Job{}, err
	}
	r.Stores = remotecopy.Identify(from, to...)
	if err := m.checkConflicts(ctx, r); err != nil {
		return command.Job{}, err
	}

	if spec.Kind == command.JobMirror {
		err = m.createMirror(ctx, r, t)
	} else {
		err = m.change(ctx, r.newRequest(command.JobProgress{})...)
	}
	if err == nil {
		m.logJob("job created", r, remotecopy.AuthorFields(by)...)
	}

	job := r.job(nil)
	job.Unvalidated = spec.Kind == command.JobMirror && len(to) > 0 && to[0].Schemas
	job.ACLModes = remotecopy.ACLModes(from, to...)
	for i := 0; i < len(to) && spec.Mode == command.ModeMove; i++ {
		for _, prefix := range remotecopy.Unjournaled(from, to[i]) {
			job.Unjournaled = append(job.Unjournaled, spec.From.Prefix+prefix)
		}
	}
	if err == nil && spec.IsPreview() {
		job.Unmatched = m.unmatchedExcepts(ctx, r, credentials)
	}
	return job, err
}

// logJob logs a lifecycle event of a job. Comparisons are not logged, because they write nothing.
func (m *Manager) logJob(message string, r *record, args ...any) {
	s := &r.Spec
	if s.Kind == command.JobCompare {
		return
	}
	fields := []any{"job", s.ID, "kind", s.Kind, "from", s.From.String(), "to", fmt.Sprint(s.To)}
	if s.Kind == command.JobSend {
		fields = append(fields, "mode", s.Mode)
	} else {
		fields = append(fields, "replace", s.Replace)
	}
	m.Log.Info(message, append(fields, args...)...)
}

// prepareNew checks that a new job can be added, removes old completed jobs, and sets r.Mirror if
// the job is a mirror.
func (m *Manager) prepareNew(ctx context.Context, r *record) error {
	all, err := command.ReadWith(ctx, m.Node, command.ReadConsistent, func(v command.View) ([]*record, error) {
		if r.Spec.Kind == command.JobMirror {
			id := v.Cluster().ID
			r.Mirror = r.Spec.ID + "@" + id[:min(len(id), 8)]
		}
		return readRecords(v)
	})
	if err != nil {
		return err
	}
	if slices.ContainsFunc(all, func(o *record) bool { return o.Spec.ID == r.Spec.ID }) {
		return command.ErrInvalidJob.With("job %s already exists", r.Spec.ID)
	}
	count := len(all)
	done := slices.DeleteFunc(all, func(o *record) bool { return o.outcome.State != command.JobDone })
	for ; len(done) > keptDone; done, count = done[1:], count-1 {
		if err := m.change(ctx, done[0].removal()...); err != nil && err != errChanged {
			return err
		}
	}
	if count >= maxJobs {
		return command.ErrInvalidJob.With("the cluster has reached the limit of %d jobs: remove jobs that are no longer needed", count)
	}
	return nil
}

func (m *Manager) createMirror(ctx context.Context, r *record, t *task) error {
	owner, err := m.owner(ctx, &r.Spec)
	if err != nil {
		return err
	}
	if err := t.CheckReplace(ctx); err != nil {
		return err
	}
	target := remotecopy.AsTarget(t.To[0], r.Mirror)
	if err := remotecopy.Establish(ctx, command.Mirror{ID: r.Mirror, Owner: owner, Forward: r.Spec.Forward}, t.From, target, r.Spec.Replace); err != nil {
		return err
	}
	err = m.change(ctx, r.newRequest(command.JobProgress{})...)
	if err != nil && err != errChanged && !errors.Is(err, command.ErrOutcomeUnknown) { // the job was definitely not created
		// Make the target's keys writable again. If this fails, an operator can do it with
		// "holdfast copy mirrors" at the target.
		_ = target.Release(ctx, r.Mirror)
	}
	return err
}

// owner returns the endpoint to which a mirror's target refers or forwards its clients' writes.
func (m *Manager) owner(ctx context.Context, s *command.JobSpec) (command.Endpoint, error) {
	owner := s.From
	owner.CA, owner.ServerName = ownerTLS(s)
	if !s.Owner.Local() {
		owner.Addresses = s.Owner.Addresses
	} else if owner.Local() {
		members, err := m.members(ctx)
		if err != nil {
			return owner, err
		}
		for _, member := range members {
			if member.Role == command.RoleVoter {
				owner.Addresses = append(owner.Addresses, member.HTTPAddr)
			}
		}
		wantsTLS := route.Given{Addresses: s.To[0].Addresses, TLS: remotecopy.HasTLSSettings(&owner)}.WantsTLS()
		owner.Addresses = route.Given{TLS: s.Forward && wantsTLS}.Usable(owner.Addresses)
	}
	if !s.Forward {
		owner.CA = ""
		return owner, nil
	}
	if !slices.ContainsFunc(owner.Addresses, route.Encrypted) {
		owner.CA, owner.ServerName = "", "" // tells the target that the user has chosen plain text
	}
	_, err := remotecopy.NewOwnerLink(owner, remotecopy.Network{})
	return owner, err
}

// update applies edit to a job's record, and stores the record as a new request. The job then
// restarts, unless edit pauses it. edit returns the progress to store with the job.
func (m *Manager) update(ctx context.Context, id string, edit func(*record) (command.JobProgress, error)) (command.Job, error) {
	r, err := m.record(ctx, id)
	if err != nil {
		return command.Job{}, err
	}
	if r.outcome.State == command.JobDone && r.Spec.Kind == command.JobMirror {
		return command.Job{}, command.ErrInvalidJob.With("mirror %s has already been switched over", id)
	}
	if err := m.mayChange(ctx, id); err != nil {
		return command.Job{}, err
	}
	progress, err := edit(r)
	if err == nil {
		err = m.change(ctx, r.newRequest(progress)...)
	}
	return r.job(nil), err
}

// Pause pauses a job. The running node stops shortly afterwards. The target of a mirror stays
// read-only.
func (m *Manager) Pause(ctx context.Context, id string) (command.Job, error) {
	return m.update(ctx, id, func(r *record) (command.JobProgress, error) {
		jobs, err := m.withProgress(ctx, r)
		p := jobs[0].JobProgress
		if p.State.Over() {
			return p, command.ErrInvalidJob.With("job %s cannot be paused because its state is %s", id, p.State)
		}
		r.Paused, p.State, p.Problem, p.Lag = true, command.JobPaused, "", nil
		return p, err
	})
}

// Resume restarts a job with the permissions of the given author. The slice renewed may hold new
// credentials and TLS settings: either one element that applies to all remote stores, or one
// element for each.
func (m *Manager) Resume(ctx context.Context, by command.Author, id string, renewed []command.JobRenewal) (command.Job, error) {
	var resumed *record
	job, err := m.update(ctx, id, func(r *record) (p command.JobProgress, err error) {
		resumed, r.Author, r.Paused, r.Switch = r, by, false, false
		if err := m.checkConflicts(ctx, r); err != nil {
			return p, err
		}
		if slices.ContainsFunc(renewed, func(n command.JobRenewal) bool { return n != command.JobRenewal{} }) {
			err = m.renew(ctx, r, renewed)
		}
		return p, err
	})
	if err == nil {
		m.logJob("job resumed", resumed, remotecopy.AuthorFields(by)...)
	}
	return job, err
}

// Switch requests the switchover of a mirror. As soon as a comparison finds both sides equal, the
// mirror makes its target writable for other clients and finishes. The flags accept the effects of the same names.
func (m *Manager) Switch(ctx context.Context, id string, lifetime, breakLock bool) (command.Job, error) {
	return m.update(ctx, id, func(r *record) (p command.JobProgress, err error) {
		r.Paused, r.Switch, r.StatesLosses = false, true, true
		r.RefusesLosses, r.KeepLocks = !lifetime && !breakLock, !breakLock
		if r.Spec.Kind != command.JobMirror {
			err = command.ErrInvalidJob.With("job %s is not a mirror", id)
		}
		return p, err
	})
}

// End stops a job and deletes it. For a mirror, it first makes the target's keys writable again. If
// abandon is true, it skips that step and the target stays read-only.
func (m *Manager) End(ctx context.Context, by command.Author, id string, abandon bool) error {
	r, err := m.record(ctx, id)
	if err != nil {
		return err
	}
	if r.Spec.Kind == command.JobMirror && r.outcome.State != command.JobDone && !abandon {
		if err := m.mayChange(ctx, id); err != nil {
			return err
		}
		r.Author = by
		t, err := m.open(ctx, r, &remotecopy.Counter{})
		if err == nil {
			defer t.close()
			err = remotecopy.AsTarget(t.To[0], r.Mirror).Release(ctx, r.Mirror)
		}
		if err != nil {
			return command.ErrRemote.With("cannot release the target (--force removes the job anyway, but leaves the target's keys read-only): %v", err)
		}
	}
	if err := m.change(ctx, r.removal()...); err != nil {
		return err
	}
	m.logJob("job removed", r, append(remotecopy.AuthorFields(by), "force", abandon)...)
	return nil
}
