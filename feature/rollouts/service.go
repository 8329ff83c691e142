package rollouts

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/rollouts/rollout"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node"
)

// memberSilence is how long after its last report, and a round trip, a member no longer keeps its site online.
const memberSilence = 5 * time.Second

// service runs a rollout.Engine while this node leads, and passes the clients' requests to the leader's engine.
type service struct {
	node    *node.Node
	tokens  *acl.Resolver
	survey  Survey
	reports *Reports
	log     hclog.Logger

	engine atomic.Pointer[rollout.Engine] // nil unless this node leads
}

// run starts an engine for each term in which this node leads, until the node stops.
func (ro *service) run(life context.Context) {
	for life.Err() == nil {
		tenure := ro.node.Tenure()
		ctx, cancel := context.WithCancel(life)
		var running sync.WaitGroup
		if tenure != nil {
			e := rollout.New(rolloutTerm{ro, tenure}, ro.reports, ro.log)
			ro.engine.Store(e)
			running.Go(func() { e.Run(ctx) })
		}
		for changed := ro.node.Changes(); ro.node.Tenure() == tenure && ctx.Err() == nil; changed = ro.node.Changes() {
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

// metrics returns the metrics of the rollouts, or zeros unless this node leads.
func (ro *service) metrics() rollout.Metrics {
	if e := ro.engine.Load(); e != nil {
		return e.Metrics()
	}
	return rollout.Metrics{}
}

// summaries returns the rollouts without asking any site, or nil unless this node leads.
func (ro *service) summaries() []rollout.Summary {
	if e := ro.engine.Load(); e != nil {
		return e.Summaries()
	}
	return nil
}

// ServeRollouts carries out the request of one of this node's clients on the leader. See rollout.Engine.Serve.
func (ro *service) ServeRollouts(ctx context.Context, q rollout.Request) ([]command.Rollout, error) {
	method := peerproto.MethodReadRollouts
	if q.Changes() {
		method = peerproto.MethodChangeRollout
	}
	return ro.node.AskLeader(ctx, method, q, ro.serve)
}

// answer serves MethodReadRollouts and MethodChangeRollout.
func (ro *service) answer(ctx context.Context, from command.Hello, q rollout.Request) ([]command.Rollout, error) {
	if q.Changes() {
		by, err := ro.node.AuthorizeRollout(ctx, from, q.Author.Author, q.Access(), !q.Limited)
		if err != nil {
			return nil, err
		}
		q.Author = rollout.OperatorOf(by)
	} else {
		q.Author.Site = from.Site
	}
	return ro.serve(ctx, q)
}

func (ro *service) serve(ctx context.Context, q rollout.Request) ([]command.Rollout, error) {
	e := ro.engine.Load()
	if e == nil {
		return nil, command.ErrNotLeader
	}
	if q.Limited {
		var err error
		if q.Rights, err = ro.rightsOf(ctx, q.Author.Author); err != nil {
			return nil, err
		}
	}
	return e.Serve(ctx, q)
}

// rightsOf returns the rights of an author's token in the leader's own state.
func (ro *service) rightsOf(ctx context.Context, by command.Author) (*acl.Authorizer, error) {
	if ro.tokens == nil {
		return nil, command.ErrForbidden.With("the leader cannot check tokens")
	}
	who, err := ro.tokens.ResolveAccessor(ctx, by.Accessor)
	if err == nil && by.Site != "" {
		who, err = who.At(by.Site)
	}
	switch {
	case errors.Is(err, acl.ErrNotFound):
		return nil, command.ErrForbidden.With("%v", err).Because(command.ReasonUnknownToken)
	case err != nil:
		return nil, err
	case !mayBeLimited(who):
		return nil, command.ErrForbidden.With("the token cannot manage rollouts")
	}
	return who.Authorizer, nil
}

// rolloutTerm implements rollout.Cluster for one term.
type rolloutTerm struct {
	*service
	tenure *node.Tenure
}

func (t rolloutTerm) View() (command.View, error) { return t.node.View() }
func (t rolloutTerm) LastJump() uint64            { return t.node.State().LastJump() }

func (t rolloutTerm) Watch(target command.Target) (changed <-chan struct{}, stop func()) {
	return t.node.State().Watch(target)
}

func (t rolloutTerm) AwaitRequired(ctx context.Context, c command.Command, revision uint64) error {
	return t.node.AwaitRequired(ctx, c, revision)
}

func (t rolloutTerm) Propose(ctx context.Context, c command.Command) (command.Result, error) {
	if t.node.Tenure() != t.tenure {
		return command.Result{}, command.ErrNotLeader
	}
	res, err := t.node.Propose(ctx, c)
	if errors.Is(err, command.ErrForbidden) { // the command has reached the next leader
		err = command.ErrNotLeader
	}
	return res, err
}

func (t rolloutTerm) Survey(ctx context.Context) (rollout.Survey, error) {
	edges, err := t.survey(ctx, "*")
	if err != nil {
		return rollout.Survey{}, err
	}
	online := map[string]bool{}
	for _, e := range edges.Edges {
		if e.State == command.EdgeLevel || e.State == command.EdgeCatchingUp {
			online[e.Site] = true
		}
	}
	health, err := t.node.LeaderHealth()
	for _, m := range health.Members {
		if m.LastContact >= 0 && m.LastContact < memberSilence+m.RoundTrip {
			online[m.Site] = true
		}
	}
	return rollout.Survey{Online: online}, err
}

// isUrgent reports whether the nodes of a site must repeat their reports every few seconds.
func (ro *service) isUrgent(site string) bool {
	e := ro.engine.Load()
	return e == nil || e.Urgent(site)
}
