package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/internal/httpwire/heartbeat"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// A monitor observes a request's connection, asks leavePolicy.decide what to do, and does it.

// policyFor returns the policy for the first attempt of r at each server.
func policyFor(ctx context.Context, r *request) (p leavePolicy) {
	if !r.monitored || r.only != nil || r.scope == firstSeed {
		return p
	}
	// A node that becomes stranded wakes a stale blocking query with mayRefuse, which only a tracker has a use for.
	stale := r.query.Has("stale") || r.query.Has("max_stale")
	p.limit, p.mayRefuse = silenceLimit, r.scope == anyServer && (r.follows || !stale || r.wait == 0)
	followsLeader := r.follows && (r.write || r.query.Has("consistent"))
	// A write with a wait may be committed already, and a node ends by itself the queries that need its leader.
	p.leavesStranded = p.mayRefuse && !stale && (r.wait == 0 || followsLeader)
	p.write = r.write && !r.recovers
	if r.forwards && r.method == http.MethodGet && (r.wait > 0 || r.follows) { // Its caller cannot look for a better node.
		p.leavesStranded, p.endsInOutage = true, true
	}
	if !r.follows {
		return p
	}
	p.reports = !r.isLogin
	if stale {
		p.overdue = max(silenceLimit, r.wait+heartbeat.Interval)
	}
	if r.wait == 0 && (!r.write || r.begins) {
		p.limit = max(shareOfDeadline(ctx, 4, quickLimit), time.Millisecond)
	}
	return p
}

// shareOfDeadline returns limit, or the nth part of the time that ctx has left if that is shorter.
func shareOfDeadline(ctx context.Context, n int, limit time.Duration) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(limit, time.Until(deadline)/time.Duration(n))
	}
	return limit
}

var (
	// errResponsive ends a stream whose server responds again after it has hung.
	errResponsive = errors.New("the server responds again")
	// errStranded ends a request that waits for a leader, because another node has one.
	errStranded = hangError("the node has lost its leader")
)

// hangError is the error of an attempt that a monitor has ended.
type hangError string

func (e hangError) Error() string { return string(e) }

// Is makes the error count as a timeout.
func (hangError) Is(target error) bool { return target == context.DeadlineExceeded }

func isHang(err error) bool {
	_, ok := errors.AsType[hangError](err)
	return ok
}

// connectionError is the failure of one connection. Another one to the same address may lead to a working node.
type connectionError struct{ error }

func (e connectionError) Unwrap() error { return e.error }

// monitor watches the connection of one request, and cancels ctx if the client should leave it.
type monitor struct {
	c      *Client
	own    *endpoint
	policy leavePolicy
	pulse  *heartbeat.Pulse
	ctx    context.Context
	stop   func()

	shared    atomic.Bool // the connection is multiplexed, so no proxy sees its heartbeats
	heard     atomic.Bool // an interim response has arrived
	responded atomic.Bool // the response has begun, so no further one will
	inBody    atomic.Bool // the response is a stream with heartbeats
	reachable atomic.Bool // the address has answered a ping
}

// startMonitor applies the policy of s. The caller must call stop.
func (c *Client) startMonitor(ctx context.Context, s server, pulse *heartbeat.Pulse) *monitor {
	ctx, cancel := context.WithCancelCause(ctx)
	m := &monitor{c: c, own: c.endpoint(s), policy: s.policy, pulse: pulse, ctx: ctx}
	done := make(chan struct{})
	timer := time.AfterFunc(min(scale(suspectAfter, s.policy.limit), heartbeat.Interval), func() {
		defer close(done)
		// The pings must lack the values of ctx, or the request's trace would take one for the request.
		checks, endChecks := context.WithCancel(context.Background())
		context.AfterFunc(ctx, endChecks)
		cancel(m.run(checks))
	})
	m.stop = sync.OnceFunc(func() {
		cancel(nil)
		if !timer.Stop() {
			<-done
		}
	})
	return m
}

// run returns the reason to leave the connection, or nil when the request has ended.
func (m *monitor) run(ctx context.Context) error {
	f := m.c.newTracker("", "")
	defer f.close()
	var pings pingGroup
	defer pings.stop()

	alone := len(*m.c.servers.Load()) == 1
	var searched time.Time
	var d decision
	for retry.Sleep(ctx, d.wait) {
		d = m.policy.decide(d.suspicion, m.observe(alone))
		if d.suspects() {
			m.reachable.Store(d.answered)
		} else {
			pings.stop()
		}
		if d.pingOwn {
			pings.start(ctx, m.own)
		}
		for _, s := range *m.c.servers.Load() {
			if d.pingOthers && !m.own.s.is(s) {
				pings.start(ctx, m.c.endpoint(s))
			}
		}

		switch d.action {
		case leaveConnection:
			return connectionError{m.hangError()}
		case leaveServer:
			return m.hangError()
		case restartStream:
			return errResponsive
		case reportOutage:
			m.c.health.set(f, FollowerHealth{Err: &UnreachableError{Tries: []Try{{Address: m.own.s.address, Err: m.hangError()}}}})
		}

		if !m.policy.leavesStranded || d.suspects() || m.responded.Load() {
			continue
		}
		d.wait = min(d.wait, strandedPoll)
		// The client rarely looks for a better node, because the whole cluster may lack a leader, and then return.
		if m.pulse.Stranded.Load() && time.Since(searched) > checkInterval {
			if m.leavesStranded(ctx) {
				return errStranded
			}
			searched = time.Now()
		}
	}
	return nil
}

// observe returns the current state of the connection and of the pings.
func (m *monitor) observe(alone bool) observation {
	o := observation{
		now: time.Now(), silence: m.pulse.Silence(), roundTrip: m.own.roundTrip(), alone: alone,
		shared: m.shared.Load(), heard: m.heard.Load(), responded: m.responded.Load(), inBody: m.inBody.Load(),
		ping: m.own.lastPing(), node: m.pulse.Node(),
	}
	o.nodeAnswered = m.own.lastPingOf(o.node)
	for _, s := range *m.c.servers.Load() {
		if other := m.c.endpoint(s).lastPing(); !m.own.s.is(s) && other.began.After(o.otherPing.began) {
			o.otherPing = other
		}
	}
	return o
}

func (m *monitor) hangError() error {
	return hangError(fmt.Sprintf("no sign of life for %v", m.pulse.Silence().Round(100*time.Millisecond)))
}

// pingGroup holds the pings that one suspicion has started. The zero value is empty.
type pingGroup struct {
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// start pings e, unless an earlier ping is too recent.
func (g *pingGroup) start(ctx context.Context, e *endpoint) {
	if g.ctx == nil {
		g.ctx, g.cancel = context.WithCancel(ctx)
	}
	e.pingIfDue(g.ctx, &g.running)
}

// stop ends the pings, and leaves the group empty.
func (g *pingGroup) stop() {
	if g.ctx != nil {
		g.cancel()
		g.running.Wait()
		g.ctx = nil
	}
}
