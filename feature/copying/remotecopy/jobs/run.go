package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy/foreign"
	"github.com/holdfast-db/holdfast/internal/tasklease"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

const (
	firstRetry, longestRetry = 100 * time.Millisecond, 2 * time.Second
	// keptRuns is the number of finished runs whose results a node keeps. Scripts may start many previews at once.
	keptRuns = 32
)

// run is one execution of a job, on the node that holds the job's task lease.
type run struct {
	m       *Manager
	record  *record
	lease   *tasklease.Lease
	name    string
	began   time.Time
	stop    context.CancelFunc
	tally   remotecopy.Counter
	results resultLog
	mirror  *remotecopy.Mirror // nil unless the job is a mirror
	ended   atomic.Bool

	mu      sync.Mutex
	failing int       // number of calls that are being retried
	since   time.Time // when failing last became nonzero
	problem error
	outcome command.JobState // empty until the run has finished
	notes   []string
}

func (m *Manager) newRun(rec *record, lease *tasklease.Lease, last *command.MirrorLag, stop context.CancelFunc) *run {
	r := &run{m: m, record: rec, lease: lease, name: randomName(), began: time.Now(), stop: stop}
	r.tally.Each, r.results.dir = r.results.add, m.Dir
	if rec.Spec.Kind == command.JobMirror {
		r.results.skipSuccesses = true
		r.mirror = &remotecopy.Mirror{
			ID: rec.Mirror, Retry: r.retry, Counter: &r.tally, Known: rec.Stores, Last: *cmp.Or(last, &command.MirrorLag{}),
			Switch: rec.Switch, AcceptLosses: rec.StatesLosses && !rec.RefusesLosses, KeepLocks: rec.KeepLocks, AllowEmpty: rec.Spec.AllowEmpty,
		}
	}
	m.forgetRuns(keptRuns)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.runs = append(m.runs, r)
	return r
}

// forgetRuns discards all finished runs except the newest, whose weights add up to at most keep.
func (m *Manager) forgetRuns(keep int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := len(m.runs) - 1; i >= 0; i-- {
		if r := m.runs[i]; r.ended.Load() {
			if keep -= r.results.weight(); keep < 0 {
				r.results.close()
				m.runs = slices.Delete(m.runs, i, i+1)
			}
		}
	}
}

func (m *Manager) runNamed(name string) *run {
	m.mu.Lock()
	defer m.mu.Unlock()
	if i := slices.IndexFunc(m.runs, func(r *run) bool { return r.name == name }); i >= 0 {
		return m.runs[i]
	}
	return nil
}

// Running returns the progress of the jobs that this node runs.
func (m *Manager) Running() (all []command.JobProgress) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, r := range m.runs {
		if !r.ended.Load() {
			all = append(all, r.progress())
		}
	}
	return all
}

// FailedMirrors returns the number of the cluster's mirrors that have failed. No node runs them, so
// their targets fall behind.
func (m *Manager) FailedMirrors() int64 { return m.failedMirrors.Load() }

func countFailedMirrors(records []*record) (n int64) {
	for _, r := range records {
		if r.Spec.Kind == command.JobMirror && r.outcome.State == command.JobFailed {
			n++
		}
	}
	return n
}

// work executes the job and records its outcome. It records no outcome if ctx is canceled.
func (r *run) work(ctx context.Context) {
	var t *task
	err := r.retry(ctx, func() (err error) { t, err = r.m.open(ctx, r.record, &r.tally); return err })
	if err == nil {
		defer t.close()
		err = r.perform(ctx, &t.Task)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case ctx.Err() != nil:
	case err != nil:
		r.outcome, r.problem = command.JobFailed, err
	default:
		r.outcome = command.JobDone
	}
}

func (r *run) perform(ctx context.Context, t *remotecopy.Task) error {
	if err := r.retry(ctx, func() error { return r.m.checkConflicts(ctx, r.record) }); err != nil {
		return err
	}
	if source, ok := t.From.(foreign.Store); ok && t.Spec.Kind != command.JobCompare {
		notes := source.LeftBehind(ctx)
		r.mu.Lock()
		r.notes = notes
		r.mu.Unlock()
	}
	if r.mirror != nil {
		r.mirror.From, r.mirror.To = t.From, remotecopy.AsTarget(t.To[0], r.mirror.ID)
		if err := r.retry(ctx, func() error { return r.loadReplaced(ctx) }); err != nil {
			return err
		}
		r.mirror.SaveReplaced = func(ctx context.Context) error { return r.m.saveReplaced(ctx, r.record) }
		return r.mirror.Run(ctx)
	}
	t.UseRetry(r.retry)
	if t.Spec.Kind == command.JobCompare {
		return t.Compare(ctx, remotecopy.SnapshotOptions{})
	}
	return t.Send(ctx)
}

// loadReplaced sets the mirror's Replaced field. It reads the record again, because r.record may be
// older than the last run.
func (r *run) loadReplaced(ctx context.Context) error {
	r.mirror.Replaced = !r.record.Spec.Replace
	if r.mirror.Replaced {
		return nil // the target began empty
	}
	now, err := r.m.record(ctx, r.record.Spec.ID)
	r.mirror.Replaced = err == nil && now.Replaced
	return err
}

// retry implements remotecopy.Retry. It retries indefinitely on errors such as a full disk, a missing
// leader or an expired token. It stops the run once the lease has expired, because another node may
// have sent a newer state since then.
func (r *run) retry(ctx context.Context, do func() error) error {
	backoff := retry.Backoff{Min: firstRetry, Max: longestRetry}
	for failed := false; ; {
		if r.lease.Expired() {
			r.stop()
			return context.Canceled
		}
		err := r.checkAuthor(ctx)
		if err == nil {
			err = do()
		}
		if err == nil || remotecopy.IsPermanent(err) || ctx.Err() != nil {
			return err
		}
		r.fail(err, !failed)
		if !failed {
			failed = true
			defer r.endRetry()
		}
		if !backoff.Wait(ctx) {
			return ctx.Err()
		}
	}
}

// checkAuthor fails if the token that started the job has expired or was deleted. Every call to
// this cluster checks the token anyway, but a job between two other stores makes no such calls.
func (r *run) checkAuthor(ctx context.Context) error {
	author := r.record.Author
	if author.Accessor == (command.UUID{}) { // the job was started without ACLs
		return nil
	}
	who := r.m.Server(author).Who
	if who == nil {
		return nil
	}
	_, err := who(ctx)
	return err
}

// fail records the error of a call. first is true for the call's first failure.
func (r *run) fail(err error, first bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.problem = err
	if !first {
		return
	}
	r.failing++
	if r.failing == 1 {
		r.since = time.Now()
		r.m.Log.Warn("job cannot make progress; retrying", "job", r.record.Spec.ID, "error", err)
	}
}

// endRetry records that a failing call is no longer being retried.
func (r *run) endRetry() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failing--
	if r.failing == 0 {
		r.problem = nil
	}
}

// stuck returns the time since which the run has been retrying, and the latest error. The error is
// nil if no call is failing.
func (r *run) stuck() (time.Time, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failing == 0 {
		return time.Time{}, nil
	}
	return r.since, r.problem
}

var (
	errIncomplete = errors.New("the target rejects some keys, or the source is a mirror that lacks some; they are retried every minute, and holdfast copy jobs show lists the rejected ones")
	errStalled    = fmt.Errorf("the mirror is stalled: it has made no confirmed progress for %v or more; check that the source and the target respond",
		remotecopy.StallTimeout)
)

func (r *run) progress() command.JobProgress {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := command.JobProgress{
		State: command.JobRunning, Node: r.m.Self.Name, Run: r.name, Counts: r.tally.Counts(), Seconds: time.Since(r.began).Seconds(), Notes: r.notes,
	}
	problem := r.problem
	if r.mirror != nil && r.outcome == "" {
		lag, note := r.mirror.Status()
		p.Lag = &lag
		if note != "" {
			p.Notes = append(slices.Clip(p.Notes), note)
		}
		if r.record.Switch {
			p.State = command.JobSwitching
		} else if r.mirror.Following() {
			p.State = command.JobFollowing
		}
		if r.mirror.Stalled() {
			problem = cmp.Or(problem, errStalled)
		}
		if p.Counts.Refused > 0 || r.mirror.Incomplete() {
			problem = cmp.Or(problem, errIncomplete)
		}
	}
	if r.mirror != nil && r.mirror.Losses() != "" {
		p.Notes = append(slices.Clip(p.Notes), r.mirror.Losses())
	}
	if r.mirror != nil {
		p.SourceGuarantees = r.mirror.Guarantees()
	}
	if r.failing > 0 {
		p.State = command.JobWaiting
	}
	p.State = cmp.Or(r.outcome, p.State)
	if problem != nil {
		p.Problem = problem.Error()
	}
	return p
}
