// Package rollout gives a version of a prefix to many sites in waves, and takes it back if a site fails.
// docs/contributing/rollout-design.md explains the rules.
//
// An [Engine] works in rounds. Each round reads the stored records (records.go) and the sites' reports (evidence.go),
// and decides on conditional commands (decide.go, actions.go). Only the Engine reads a clock or commits anything.
package rollout

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/schemas/valueschema"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

const (
	// roundInterval is the time between rounds while a rollout waits, and roundPause the least such time.
	roundInterval = 500 * time.Millisecond
	roundPause    = 100 * time.Millisecond
	// surveyInterval is the age at which a survey is repeated, and surveyExpiry that at which no step may rely on it.
	surveyInterval = time.Second
	surveyExpiry   = 3 * time.Second
	// resendTime is how long a new leader lets no rollout advance. It covers the time in which nodes repeat their
	// reports, and in which they reveal a disk revert.
	resendTime = 15 * time.Second
	// maxConflicts is how often a site's write is repeated at once if its keys have changed concurrently.
	maxConflicts = 5
	// maxRetryDelay limits the growing delay after which a rejected write is repeated.
	maxRetryDelay = time.Minute
)

// Cluster is the leader on which an Engine runs.
type Cluster interface {
	View() (command.View, error)
	Watch(t command.Target) (changed <-chan struct{}, stop func())
	// LastJump returns the first revision after the last site promotion or disk revert, or 0.
	LastJump() uint64
	Propose(ctx context.Context, c command.Command) (command.Result, error)
	// AwaitRequired waits until the journals that c requires have a revision.
	AwaitRequired(ctx context.Context, c command.Command, revision uint64) error
	Survey(ctx context.Context) (Survey, error)
}

// Survey is the members' knowledge of the sites.
type Survey struct {
	// Online holds the sites that are known to be in contact.
	Online map[string]bool
}

// Reports holds the reports that the leader has received.
type Reports interface {
	OfAt(v command.View, site string) []command.SiteReport
	Changed() <-chan struct{}
}

// Engine runs all rollouts for one term of a leader.
type Engine struct {
	cluster Cluster
	reports Reports
	log     hclog.Logger
	schemas valueschema.Cache

	wake, wantSurvey chan struct{}
	surveyed         atomic.Pointer[survey]
	published        atomic.Pointer[published]

	// mu is held from a decision until its steps have been committed. It guards the fields below.
	mu       wake.Mutex
	memory   map[string]*progress
	recovery uint64 // the value of state.recovery to which memory belongs
	unsure   bool   // whether a step with an unknown outcome may still be applied
}

type survey struct {
	Survey
	at time.Time
}

// published is the outcome of the last round.
type published struct {
	summaries []Summary
	metrics   Metrics
	urgent    map[string]bool
	waits     bool // whether any rollout has work left
	// reversed holds the rollouts whose rollback has begun. Their status need not wait for a survey.
	reversed map[string]bool
}

// New returns an engine. It makes no progress until Run is called.
func New(c Cluster, reports Reports, log hclog.Logger) *Engine {
	e := &Engine{cluster: c, reports: reports, log: log, wake: make(chan struct{}, 1), wantSurvey: make(chan struct{}, 1)}
	e.surveyed.Store(&survey{})
	e.published.Store(&published{})
	return e
}

// Metrics returns the metrics as of the last round.
func (e *Engine) Metrics() Metrics { return e.published.Load().metrics }

// Summaries returns the rollouts as of the last round. The caller must not change them.
func (e *Engine) Summaries() []Summary { return e.published.Load().summaries }

// Urgent reports whether an unfinished rollout may depend on a site's reports.
func (e *Engine) Urgent(site string) bool {
	urgent := e.published.Load().urgent
	return urgent == nil || urgent[site]
}

// Run advances the rollouts until ctx ends. While none has work left, it only waits for new sites and reports.
func (e *Engine) Run(ctx context.Context) {
	var surveyor sync.WaitGroup
	defer surveyor.Wait()
	surveyor.Go(func() { e.runSurveys(ctx) })
	for failing := false; ctx.Err() == nil; {
		settings, stopSettings := e.cluster.Watch(command.Target{Kind: command.TargetSettings})
		members, stopMembers := e.cluster.Watch(command.Target{Kind: command.TargetMembers})
		reported := e.reports.Changed()
		stepped, err := e.execute(ctx, e.decideAll)
		if err != nil && !failing && ctx.Err() == nil {
			e.log.Warn("rollouts cannot advance for now", "error", err)
		}
		if failing = err != nil; failing || !stepped {
			due := time.After(roundInterval)
			if !failing && !e.published.Load().waits {
				due = nil
			}
			retry.Sleep(ctx, roundPause)
			select {
			case <-settings:
			case <-members:
			case <-reported:
			case <-due:
			case <-e.wake:
			case <-ctx.Done():
			}
		}
		stopSettings()
		stopMembers()
	}
}

// runSurveys surveys the sites when a round asks for it, so that a slow member cannot delay a halt.
func (e *Engine) runSurveys(ctx context.Context) {
	for {
		select {
		case <-e.wantSurvey:
			_ = e.survey(ctx) // Without a survey, the rollouts wait and say so.
		case <-ctx.Done():
			return
		}
	}
}

func (e *Engine) survey(ctx context.Context) error {
	if time.Since(e.surveyed.Load().at) < surveyInterval {
		return nil
	}
	found, err := e.cluster.Survey(ctx)
	if err == nil {
		e.surveyed.Store(&survey{found, time.Now()})
	}
	return err
}

// newRound returns a round without memory and without the fleet. The caller must close its view.
func (e *Engine) newRound() (*round, error) {
	v, err := e.cluster.View()
	if err != nil {
		return nil, err
	}
	s, err := readState(v, e.cluster.LastJump())
	if err == nil {
		s.schemas, err = e.schemas.Read(v)
	}
	if err != nil {
		v.Close()
		return nil, err
	}
	s.schemas = s.schemas.Remembering() // all sites get the same values
	reports := func(site string) []command.SiteReport { return e.reports.OfAt(v, site) }
	last := e.surveyed.Load()
	return &round{state: s, now: time.Now(), reports: reports, online: last.Online, fresh: time.Since(last.at) < surveyExpiry}, nil
}

// withRound calls fn with a new round, which has the fleet if there are any rollouts. The caller must hold e.mu.
func (e *Engine) withRound(fn func(*round) error) error {
	d, err := e.newRound()
	if err != nil {
		return err
	}
	defer d.view.Close()
	d.memory = map[string]*progress{}
	for _, r := range d.rollouts {
		d.memory[r.ID] = e.memory[r.ID]
		if d.memory[r.ID] == nil || d.recovery != e.recovery {
			d.memory[r.ID] = &progress{heldUntil: d.now.Add(resendTime)}
		}
	}
	e.memory, e.recovery = d.memory, d.recovery
	if len(d.rollouts) > 0 {
		if err := d.readFleet(); err != nil {
			return err
		}
	}
	return fn(d)
}

// decideAll returns the next steps of all rollouts. An error in one of them does not stop the others.
func (e *Engine) decideAll(d *round) (all []*step, _ error) {
	out, taken := &published{urgent: map[string]bool{}, reversed: map[string]bool{}}, map[string]bool{}
	for _, r := range d.rollouts {
		p := d.memory[r.ID]
		before := p.waitsFor
		steps, err := d.decide(r)
		if err != nil {
			steps, _ = d.wait(r, true, err.Error())
		}
		if p.waitsFor != before && p.waitsFor != "" && (err != nil || !r.advancing()) {
			e.log.Warn("a rollout is waiting", "rollout", r.ID, "reason", p.waitsFor)
		}
		for _, st := range steps {
			// The older rollout goes first, so that a new site has the completed version to go back to.
			if st.site == "" || !taken[st.site] {
				all, taken[st.site] = append(all, st), true
			}
		}
		if r.advancing() {
			for _, site := range slices.AppendSeq(d.unwritten(r), maps.Keys(r.sites)) {
				out.urgent[site] = true
			}
		}
		if r.State == command.RolloutRunning {
			wake.TrySend(e.wantSurvey, struct{}{})
		}
		out.reversed[r.ID] = r.Cause != ""
		out.waits = out.waits || !r.State.Over() || p.waitsFor != ""
	}
	if slices.ContainsFunc(all, func(st *step) bool { return st.Restores }) { // a rollback waits for no journal
		all = slices.DeleteFunc(all, func(st *step) bool { return st.endsWave })
	}
	out.summaries, out.metrics = d.summarize()
	e.published.Store(out)
	return all, nil
}

// execute makes one decision and commits its steps. It reports whether there were any.
func (e *Engine) execute(ctx context.Context, decide func(*round) ([]*step, error)) (stepped bool, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.unsure {
		// An empty step follows the doubtful ones through the log. Otherwise a wave could take too many sites.
		if _, err := e.cluster.Propose(ctx, &command.RolloutStep{}); err != nil {
			return false, err
		}
		e.unsure = false
	}
	var steps []*step
	if err := e.withRound(func(d *round) (err error) { steps, err = decide(d); return err }); err != nil {
		return false, err
	}
	outcomes := make([]error, len(steps))
	var commits sync.WaitGroup
	for i, st := range steps {
		commits.Go(func() { outcomes[i] = e.commit(ctx, st) })
	}
	commits.Wait()
	for i, st := range steps {
		err = cmp.Or(err, e.note(st, outcomes[i]))
	}
	return len(steps) > 0, err
}

var errOutdated = command.ErrRolloutConflict.With("the rollout has changed concurrently")

func (e *Engine) commit(ctx context.Context, st *step) error {
	author, reason := st.rollout.Author.author(), command.RolloutReason+st.rollout.ID
	author.Purpose = command.PurposeRollout.Of(st.rollout.ID)
	if st.Restores {
		reason, author.Purpose = command.RollbackReason+st.rollout.ID, command.PurposeRollback.Of(st.rollout.ID)
	} else if author.Reason != "" {
		reason += ": " + author.Reason
	}
	author.Reason = strings.ToValidUTF8(reason[:min(len(reason), command.MaxReason)], "")
	if st.endsWave {
		if err := e.awaitJournals(ctx, st.rollout); err != nil {
			return err
		}
	}
	switch res, err := e.cluster.Propose(provenance.WithAuthor(ctx, &author), &st.RolloutStep); {
	case err != nil || res.Err != nil || res.OK:
		return cmp.Or(err, res.Err)
	case res.Txn != nil:
		return command.ErrContended.With("%s", res.Txn.Errors[0].What)
	}
	return errOutdated
}

// awaitJournals waits briefly until the required journals have the writes of r. The writes themselves do not wait,
// because that would delay a halt, and a failover would forget their outcome.
func (e *Engine) awaitJournals(ctx context.Context, r *record) error {
	var written command.Txn
	var last uint64
	for site, rec := range r.sites {
		written.Ops, last = append(written.Ops, command.TxnOp{Verb: command.VerbDeleteTree, Key: r.prefix(site)}), max(last, rec.Index)
	}
	ctx, cancel := context.WithTimeout(ctx, roundInterval)
	defer cancel()
	return e.cluster.AwaitRequired(ctx, &written, last)
}

// note records the outcome of a step. It returns the error unless it concerns only the step's site.
func (e *Engine) note(st *step, err error) error {
	const final = command.ClassFailed | command.ClassNoSpace | command.ClassImpossible
	r, p := st.rollout, e.memory[st.rollout.ID]
	switch {
	case err == nil && st.site == "":
		level := hclog.Info
		if r.Halted || r.State == command.RolloutPaused {
			level = hclog.Warn
		}
		reason := r.Reason
		if r.Halted {
			reason, _, _ = strings.Cut(reason, ": ") // the site's own text may quote a value
		}
		e.log.Log(level, st.event, "rollout", r.ID, "to", r.To, "wave", r.Wave, "reason", reason)
		p.waitsFor, p.stuckSince = "", time.Time{}
	case err == nil:
		delete(p.sites, st.site)
	case st.site != "" && final.Has(err) && !errors.Is(err, errOutdated):
		site := p.site(st.site)
		site.attempts++
		if site.attempts > maxConflicts || !errors.Is(err, command.ErrContended) {
			site.problem, site.retry = err.Error(), time.Now().Add(min(time.Duration(site.attempts)*2*time.Second, maxRetryDelay))
		}
		return nil
	default:
		e.unsure = e.unsure || (!final.Has(err) && !errors.Is(err, command.ErrNotJournaled))
		p.waitsFor, p.stuckSince = err.Error(), cmp.Or(p.stuckSince, time.Now())
	}
	return err
}
