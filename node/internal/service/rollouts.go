package service

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/feature/rollouts/rollout"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/fleet"
	"github.com/holdfast-db/holdfast/node/internal/handover"
	"github.com/holdfast-db/holdfast/node/internal/request"
	"github.com/holdfast-db/holdfast/node/internal/storage"
)

// memberSilence is how long after its last report, and a round trip, a member no longer keeps its site online.
const memberSilence = 5 * time.Second

// Rollouts runs a rollout.Engine while this node leads, and passes the clients' requests to the leader's engine.
type Rollouts struct {
	*core.Env
	state      core.StateReader
	cluster    *core.ClusterView
	router     *core.Router
	guard      *storage.StateGuard
	journals   *storage.JournalTracker
	health     *handover.HealthMonitor
	authorizer *request.Authorizer
	writes     *request.Proposer
	survey     *fleet.EdgeSurvey
	reports    *fleet.SiteReports

	engine atomic.Pointer[rollout.Engine] // nil unless this node leads
}

// Run starts an engine for each term in which this node leads, until the node stops.
func (ro *Rollouts) Run() {
	ro.reports.SetUrgent(func(site string) bool {
		e := ro.engine.Load()
		return e == nil || e.Urgent(site)
	})
	for ro.Ctx.Err() == nil {
		tenure := ro.cluster.Tenure()
		ctx, cancel := context.WithCancel(ro.Ctx)
		var running sync.WaitGroup
		if tenure != nil {
			e := rollout.New(rolloutTerm{ro, tenure}, ro.reports, ro.Log)
			ro.engine.Store(e)
			running.Go(func() { e.Run(ctx) })
		}
		for changed := ro.cluster.Changes(); ro.cluster.Tenure() == tenure && ctx.Err() == nil; changed = ro.cluster.Changes() {
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
		ro.engine.Store(nil)
		cancel()
		running.Wait()
	}
}

// RolloutMetrics returns the metrics of the rollouts, or zeros unless this node leads.
func (ro *Rollouts) RolloutMetrics() rollout.Metrics {
	if e := ro.engine.Load(); e != nil {
		return e.Metrics()
	}
	return rollout.Metrics{}
}

// RolloutSummaries returns the rollouts without asking any site, or nil unless this node leads.
func (ro *Rollouts) RolloutSummaries() []rollout.Summary {
	if e := ro.engine.Load(); e != nil {
		return e.Summaries()
	}
	return nil
}

// ServeRollouts carries out the request of one of this node's clients on the leader. See rollout.Engine.Serve.
func (ro *Rollouts) ServeRollouts(ctx context.Context, q rollout.Request) ([]command.Rollout, error) {
	if level := ro.state.Level(); level != 0 && level < command.LevelFleets {
		return nil, command.ErrCommandLevel.With("rollouts require protocol version %d, but a member supports only version %d", command.LevelFleets, level)
	}
	method := peerproto.MethodReadRollouts
	if q.Changes() {
		method = peerproto.MethodChangeRollout
	}
	return core.AskLeader(ctx, ro.router, method, q, ro.serve)
}

// AnswerRollouts serves MethodReadRollouts and MethodChangeRollout.
func (ro *Rollouts) AnswerRollouts(ctx context.Context, from command.Hello, req []byte) ([]byte, error) {
	return core.AnswerWith(ctx, req, func(ctx context.Context, q rollout.Request) ([]command.Rollout, error) {
		if q.Changes() {
			by, err := ro.authorizer.AuthorizeRollout(ctx, from, q.Author.Author, q.Access())
			if err != nil {
				return nil, err
			}
			q.Author = rollout.OperatorOf(by)
		}
		return ro.serve(ctx, q)
	})
}

func (ro *Rollouts) serve(ctx context.Context, q rollout.Request) ([]command.Rollout, error) {
	if e := ro.engine.Load(); e != nil {
		return e.Serve(ctx, q)
	}
	return nil, command.ErrNotLeader
}

// rolloutTerm implements rollout.Cluster for one term.
type rolloutTerm struct {
	*Rollouts
	tenure *core.ClusterTime
}

func (t rolloutTerm) View() (command.View, error) { return t.guard.View() }
func (t rolloutTerm) LastJump() uint64            { return t.state.LastJump() }

func (t rolloutTerm) Watch(target command.Target) (changed <-chan struct{}, stop func()) {
	return t.state.Watch(target)
}

func (t rolloutTerm) AwaitRequired(ctx context.Context, c command.Command, revision uint64) error {
	return t.journals.AwaitRequired(ctx, c, revision)
}

func (t rolloutTerm) Propose(ctx context.Context, c command.Command) (command.Result, error) {
	if t.cluster.Tenure() != t.tenure {
		return command.Result{}, command.ErrNotLeader
	}
	res, err := t.writes.Propose(ctx, c)
	if errors.Is(err, command.ErrForbidden) { // the command has reached the next leader
		err = command.ErrNotLeader
	}
	return res, err
}

func (t rolloutTerm) Survey(ctx context.Context) (rollout.Survey, error) {
	edges, err := t.survey.Edges(ctx, "*")
	if err != nil {
		return rollout.Survey{}, err
	}
	online, older := map[string]bool{}, map[string]bool{}
	for _, e := range edges.Edges {
		if e.Older {
			older[e.Site] = true
		}
		if e.State == command.EdgeLevel || e.State == command.EdgeCatchingUp {
			online[e.Site] = true
		}
	}
	health, err := t.health.LeaderHealth()
	for _, m := range health.Members {
		if m.LastContact >= 0 && m.LastContact < memberSilence+m.RoundTrip {
			online[m.Site] = true
		}
	}
	return rollout.Survey{Online: online, Older: older}, err
}
