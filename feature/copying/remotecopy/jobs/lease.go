package jobs

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/tasklease"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// yieldPeriod is how long a learner leaves a job to other nodes once it has failed to reach the remote
// store for tasklease.StuckTimeout, because its site may have no route to that store.
const yieldPeriod = 2 * time.Minute

// Run watches the cluster's jobs and runs those whose task lease this node acquires, until ctx is
// done. It is idle while there are no jobs.
func (m *Manager) Run(ctx context.Context) {
	var watchers sync.WaitGroup
	defer m.forgetRuns(0)
	defer watchers.Wait()
	stops := map[string]context.CancelFunc{} // keyed by lease name
	for ctx.Err() == nil {
		var again <-chan time.Time
		changed, stop := m.Node.Watch(command.Target{Kind: command.TargetSettings})
		if records, err := command.ReadWith(ctx, m.Node, command.ReadStale, readRecords); err != nil {
			again = time.After(tasklease.ClaimEvery)
		} else {
			m.failedMirrors.Store(countFailedMirrors(records))
			stops = m.watchJobs(ctx, &watchers, records, stops)
		}
		select {
		case <-changed:
		case <-again:
		case <-ctx.Done():
		}
		stop()
	}
}

// watchJobs starts a watchJob goroutine for each unfinished job that lacks one, and stops the
// goroutines of jobs that have finished or are gone. The map before holds the cancel functions of
// the goroutines that were running, and the result holds those of the goroutines that are running
// now.
func (m *Manager) watchJobs(
	ctx context.Context, watchers *sync.WaitGroup, records []*record, before map[string]context.CancelFunc,
) map[string]context.CancelFunc {
	now := map[string]context.CancelFunc{}
	for _, r := range records {
		taskLease := r.leaseName()
		if r.outcome.State.Over() {
			continue
		}
		now[taskLease] = before[taskLease]
		if now[taskLease] == nil {
			ctx, stop := context.WithCancel(ctx)
			now[taskLease] = stop
			watchers.Go(func() { m.watchJob(ctx, r) })
		}
	}
	for taskLease, stop := range before {
		if now[taskLease] == nil {
			stop()
		}
	}
	return now
}

// watchJob repeatedly claims a job's task lease, and runs the job whenever this node holds the
// lease.
func (m *Manager) watchJob(ctx context.Context, rec *record) {
	task := tasklease.Task{Name: rec.leaseName(), Leader: m.Node, Eligible: func() bool { return m.mayRun(rec) }, OutlastsLeader: true}
	for hasKey := false; !hasKey || rec.runnable(); {
		// Fetch the encryption key for the job's credentials early, in case the only node that has
		// the key fails.
		if !hasKey {
			_, err := m.keys.open(ctx, rec)
			hasKey = err == nil
		}
		pause := tasklease.ClaimEvery
		if lease := task.Acquire(ctx); lease != nil && m.runWithLease(ctx, rec, lease) {
			pause = yieldPeriod
		}
		if !retry.Sleep(ctx, pause) {
			return
		}
	}
}

// mayRun reports whether a job should run, and the leader would accept this node's work on it.
func (m *Manager) mayRun(rec *record) bool {
	s := &rec.Spec
	writes := s.Kind != command.JobCompare && ((s.Mode == command.ModeMove && s.From.Local()) || slices.ContainsFunc(s.To, command.Endpoint.Local))
	return rec.runnable() && (m.MayRun == nil || m.MayRun(writes))
}

// runWithLease runs a job for as long as this node keeps its task lease. It reports whether the
// node should wait for yieldPeriod before it claims the lease again.
func (m *Manager) runWithLease(ctx context.Context, rec *record, lease *tasklease.Lease) (yield bool) {
	ctx, cancel := context.WithCancel(ctx)
	before, _ := m.withProgress(ctx, rec) // on error, the lag is merely unknown at first
	r, ended := m.newRun(rec, lease, before[0].Lag, cancel), make(chan struct{})
	go func() {
		defer close(ended)
		if mode := rec.Spec.Mode; before[0].Run != "" && (mode == command.ModeOverwrite || mode == command.ModeRepair) {
			// Wait for the previous run's lease to expire. A voter that has lost the lease may
			// still be overwriting keys with an older state.
			retry.Sleep(ctx, tasklease.Duration)
		}
		r.work(ctx)
		if ctx.Err() == nil {
			m.storeOutcome(ctx, r)
		}
	}()
	defer func() { cancel(); <-ended; r.ended.Store(true) }()
	for lease.Renew(ctx, bytesutil.MustJSON(r.progress())) {
		if since, err := r.stuck(); m.Self.Role != command.RoleVoter && errors.Is(err, command.ErrRemote) && time.Since(since) > tasklease.StuckTimeout {
			return true
		}
		select {
		case <-time.After(tasklease.ClaimEvery):
		case <-ended:
			return ctx.Err() == nil // yield until the local replica shows the job as finished
		}
	}
	return false
}

// logOutcome logs how a run ended. A job starts a new run, with new counts, whenever it is resumed,
// switched over or taken over by another node.
func (m *Manager) logOutcome(r *run, p command.JobProgress) {
	if p.State == command.JobFailed {
		m.Log.Error("job failed", "job", r.record.Spec.ID, "error", p.Problem)
		return
	}
	c := p.Counts
	m.logJob("job finished; the counts cover only its last run", r.record, "run_started", r.began.UTC().Format(time.RFC3339),
		"equal", c.Equal, "sent", c.Sent, "deleted", c.Deleted, "moved", c.Moved, "unsettled", c.Unsettled())
}

// storeOutcome stores the outcome of a finished run, unless an operator has changed the job since
// the run started. It retries until it succeeds or ctx is done.
func (m *Manager) storeOutcome(ctx context.Context, r *run) {
	p := r.progress()
	m.logOutcome(r, p)
	for {
		now, err := m.record(ctx, r.record.Spec.ID)
		if err == nil && now.Order == r.record.Order && now.runnable() {
			err = m.change(ctx, now.outcomeChange(p))
		}
		if err == nil || !retry.Sleep(ctx, tasklease.ClaimEvery) {
			return
		}
	}
}
