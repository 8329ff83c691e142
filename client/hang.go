package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/internal/httpwire/heartbeat"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// A request's timeout cannot tell a hanging node from a busy one or a slow link in good time. The client therefore
// monitors the connection on which it waits (see package heartbeat), by one rule:
//
//  1. Bytes that move in either direction are a sign of life.
//  2. When a connection is silent, the client pings its addresses. A response proves that the link works.
//  3. It leaves the connection once the silence has lasted twice as long as it took to get that proof. TCP doubles the
//     time between retransmissions, so a connection that the link has held up would have recovered by then.
//
// A response to a ping is itself a sign of life where the silence proves nothing; see monitor.silence.

const (
	// silenceLimit is the shortest silence after which the client leaves a connection. A waiter has 5 seconds
	// to claim its lock, and a journal to confirm a write.
	silenceLimit = 3500 * time.Millisecond
	// quickLimit replaces silenceLimit for the first attempt of a follower's request that a healthy node does not hold.
	quickLimit = 1500 * time.Millisecond
	// pingInterval is the time between two pings while a connection is silent for a good reason.
	pingInterval = 3 * time.Second
	// monitorPoll is how often a monitor looks at a suspect connection.
	monitorPoll = 50 * time.Millisecond
	// strandedPoll is how often a monitor looks whether the node is stranded.
	strandedPoll = 200 * time.Millisecond
)

// leavePolicy says when an attempt gives up on its server before the timeout. With the zero value, it never does.
type leavePolicy struct {
	// limit is the silence after which the client leaves a connection on a fast link.
	limit time.Duration
	// overdue, if not zero, replaces limit behind a proxy that blocks heartbeats. It is only for requests that are safe to repeat.
	overdue time.Duration
	// mayRefuse lets a stranded node refuse the request. leavesStranded also ends a request that waits at such a node.
	mayRefuse, leavesStranded bool
	// reports tells Config.OnHealth of a hang.
	reports bool
	// write is set for a request that must not be repeated. It stays for as long as its node responds.
	write bool
}

// suspectAfter returns the silence after which the pings begin on a fast link. For silenceLimit it is 1.25 s,
// which just exceeds the time between two heartbeats.
func (p leavePolicy) suspectAfter() time.Duration { return p.limit * 5 / 14 }

// leaveAfter returns the silence after which the client leaves a connection, given the silence at which the link proved to work.
// The margin, which is 0.5 s for silenceLimit, is for TCP's first retransmission timeout.
func (p leavePolicy) leaveAfter(proof time.Duration) time.Duration {
	margin := p.limit / 7
	return max(p.limit, 2*proof+margin)
}

// policyFor returns the policy for the first attempt of r at each server.
func policyFor(ctx context.Context, r *request) (p leavePolicy) {
	if !r.monitored || r.only != nil || r.scope == firstSeed {
		return p
	}
	// A node that becomes stranded wakes a stale blocking query with mayRefuse, which only a follower has a use for.
	stale := r.query.Has("stale") || r.query.Has("max_stale")
	p.limit, p.mayRefuse = silenceLimit, r.scope == anyServer && (r.follows || !stale || r.wait == 0)
	followsLeader := r.follows && (r.write || r.query.Has("consistent"))
	// A write with a wait may be committed already, and a node ends by itself the queries that need its leader.
	p.leavesStranded = p.mayRefuse && !stale && (r.wait == 0 || followsLeader)
	p.write = r.write
	if !r.follows {
		return p
	}
	p.reports = !r.isLogin
	if stale {
		p.overdue = max(silenceLimit, r.wait+heartbeat.Interval)
	}
	if r.wait == 0 && !r.write {
		p.limit = max(shareOfDeadline(ctx, 4, quickLimit), time.Millisecond)
	}
	return p
}

// patient returns the policy for a last attempt, when no other server has been better.
func (p leavePolicy) patient() leavePolicy {
	return leavePolicy{limit: silenceLimit, reports: p.reports, write: p.write}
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
	policy leavePolicy // used only by run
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
	timer := time.AfterFunc(min(s.policy.suspectAfter(), heartbeat.Interval), func() {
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
	f := m.c.newFollower("", "")
	defer f.close()
	for pause := time.Duration(0); retry.Sleep(ctx, pause); {
		if m.heard.Load() || m.responded.Load() || len(*m.c.servers.Load()) == 1 {
			m.policy.limit = silenceLimit
		}
		pause = m.suspectAfter() - m.silence()
		if pause <= 0 {
			if err := m.examineSilence(ctx, f); err != nil {
				return err
			}
		}

		if m.policy.leavesStranded && !m.responded.Load() {
			pause = min(pause, strandedPoll)
			if m.leavesStranded(ctx) {
				return errStranded
			}
		}
	}
	return nil
}

// suspectAfter returns the silence after which the pings begin.
func (m *monitor) suspectAfter() time.Duration {
	if m.heard.Load() || m.inBody.Load() {
		return m.policy.suspectAfter() // The round trip delays only the first heartbeat.
	}
	return m.policy.suspectAfter() + m.own.roundTrip()
}

// silence returns the time since the last sign of life. The response to a ping counts as one, until the next ping is
// due, if it comes from the node that has the request's write, or shows that the route has no heartbeats.
func (m *monitor) silence() time.Duration {
	silence, ping := m.pulse.Silence(), m.own.lastPing()
	sinceResponse := func(at time.Time) time.Duration {
		return min(silence, time.Since(at.Add(pingInterval-m.policy.suspectAfter())))
	}
	switch {
	case ping.ended.IsZero():
		return silence
	case m.expectsHeartbeats(ping) && m.policy.write:
		return sinceResponse(m.own.lastPingOf(m.pulse.Node()))
	case m.expectsHeartbeats(ping):
		return silence
	case ping.blocked && m.policy.overdue > 0 && !m.responded.Load():
		return max(sinceResponse(ping.ended), silence-m.policy.overdue+silenceLimit)
	}
	return sinceResponse(ping.ended)
}

// expectsHeartbeats reports whether a working connection would have heartbeats now, on the route that ping has taken.
func (m *monitor) expectsHeartbeats(ping pingResult) bool {
	if m.responded.Load() {
		return m.inBody.Load()
	}
	return ping.beats || (ping.blocked && m.shared.Load())
}

// examineSilence pings until the connection shows a sign of life, or there is a reason to leave it.
func (m *monitor) examineSilence(ctx context.Context, f *follower) error {
	var pings sync.WaitGroup
	defer pings.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	began, initial, before := time.Now(), m.suspectAfter(), time.Duration(0)
	var proof time.Duration // the silence at which a ping has shown that the link works
	warned := false
	for pause := time.Duration(0); retry.Sleep(ctx, pause); {
		silence, waited := m.silence(), time.Since(began)
		if silence < before {
			break
		}
		before = silence
		pause = min(max(monitorPoll, waited/20), m.policy.limit/10)

		// A response that shows a sign of life ends the loop in the next round.
		answered := m.pingOwn(ctx, began, &pings)
		if proof == 0 && (answered || m.pingOthers(ctx, began, &pings)) {
			proof = initial + waited
			continue
		}
		// After a long outage, a new connection is much quicker than the next retransmission.
		resumes := warned && !m.policy.write
		leaves := proof > 0 && (resumes || initial+waited >= m.policy.leaveAfter(proof))
		switch {
		case leaves && answered:
			return connectionError{m.hangError()}
		case leaves:
			return m.hangError()
		case m.policy.reports && proof == 0 && waited >= pingTimeout+3*m.own.roundTrip():
			warned = true
			m.c.health.set(f, FollowerHealth{Err: &UnreachableError{Tries: []Try{{Address: m.own.s.address, Err: m.hangError()}}}})
		}
	}
	if warned && m.responded.Load() {
		return errResponsive // only a new response shows whether the node is up to date
	}
	return nil
}

func (m *monitor) hangError() error {
	return hangError(fmt.Sprintf("no sign of life for %v", m.pulse.Silence().Round(100*time.Millisecond)))
}

// pingOwn reports whether the request's address has answered a ping since the given time, and pings it otherwise.
// A write also keeps looking for its own node, because a load balancer may have chosen another.
func (m *monitor) pingOwn(ctx context.Context, since time.Time, pings *sync.WaitGroup) bool {
	answered := m.own.hasAnswered(since)
	m.reachable.Store(answered)
	if !answered || (m.policy.write && m.pulse.Node() != "" && m.own.lastPing().node != "") {
		m.own.pingIfDue(ctx, pings)
	}
	return answered
}

// pingOthers reports whether any other server has answered a ping since the given time, and pings them otherwise.
func (m *monitor) pingOthers(ctx context.Context, since time.Time, pings *sync.WaitGroup) bool {
	if m.own.lastPing().isRoutine() && time.Since(since) < pingAgainAfter+2*m.own.roundTrip() {
		return false // The request's own address usually answers.
	}
	return slices.ContainsFunc(*m.c.servers.Load(), func(s server) bool {
		other := m.c.endpoint(s)
		if other == m.own {
			return false
		}
		answered := other.hasAnswered(since)
		if !answered {
			other.pingIfDue(ctx, pings)
		}
		return answered
	})
}
