package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/internal/httpwire/heartbeat"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// A request's timeout cannot tell a hanging node from a busy or idle one in good time. The client therefore
// monitors the connection on which it waits; see package heartbeat. It gives a connection up only once
// it has seen a better one, because silence alone may be due to a congested link.

const (
	// silenceLimit is the silence after which the client leaves a connection. It starts to look for a better
	// one at half of that time. A waiter has 5 seconds to claim its lock, and a journal to confirm a write.
	silenceLimit = 3500 * time.Millisecond
	// quickLimit replaces silenceLimit for the first attempt of a follower's request that a healthy node does not hold.
	quickLimit = 1500 * time.Millisecond
	// pingInterval is the time between two pings on a route without heartbeats.
	pingInterval = 3 * time.Second
	// monitorPoll is how often a monitor looks at a suspect connection.
	monitorPoll = 100 * time.Millisecond
)

// leavePolicy says when an attempt gives up on its server before the timeout. With the zero value, it never does.
type leavePolicy struct {
	// limit is the longest silence.
	limit time.Duration
	// overdue, if not zero, replaces limit behind a proxy that blocks heartbeats. It is only for requests that are safe to repeat.
	overdue time.Duration
	// mayRefuse lets a stranded node refuse the request. leavesStranded also ends a request that waits at such a node.
	mayRefuse, leavesStranded bool
	// reports tells Config.OnHealth of a hang.
	reports bool
}

// policyFor returns the policy for the first attempt of r at each server.
func policyFor(ctx context.Context, r *request) (p leavePolicy) {
	if !r.monitored || r.only != nil || r.scope == firstSeed {
		return p
	}
	// A node that becomes stranded wakes a stale blocking query with mayRefuse, which only a follower has a use for.
	stale := r.query.Has("stale") || r.query.Has("max_stale")
	p.limit, p.mayRefuse = silenceLimit, r.scope == anyServer && (r.follows || !stale || r.wait == 0)
	// A write with a wait may be committed already, and a node ends by itself the queries that need its leader.
	p.leavesStranded = p.mayRefuse && !stale && (r.wait == 0 || r.follows && (r.write || r.query.Has("consistent")))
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
	return leavePolicy{limit: silenceLimit, reports: p.reports}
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
	c     *Client
	s     server
	pulse *heartbeat.Pulse
	ctx   context.Context
	stop  func()
	// checks ends with ctx, but lacks its values. The request's trace would otherwise take a ping for the request.
	checks context.Context
	pings  sync.WaitGroup

	shared    atomic.Bool // the connection is multiplexed, so no proxy sees its heartbeats
	heard     atomic.Bool // an interim response has arrived
	responded atomic.Bool // the response has begun, so no further one will
	inBody    atomic.Bool // the response is a stream with heartbeats
	reachable atomic.Bool // the address has answered a ping
}

// startMonitor applies the policy of s. The caller must call stop.
func (c *Client) startMonitor(ctx context.Context, s server, pulse *heartbeat.Pulse) *monitor {
	ctx, cancel := context.WithCancelCause(ctx)
	m := &monitor{c: c, s: s, pulse: pulse, ctx: ctx}
	done := make(chan struct{})
	timer := time.AfterFunc(min(s.policy.limit/2, heartbeat.Interval), func() {
		defer close(done)
		checks, endChecks := context.WithCancel(context.Background())
		context.AfterFunc(ctx, endChecks)
		m.checks = checks
		cancel(m.run())
		m.pings.Wait()
	})
	m.stop = sync.OnceFunc(func() {
		cancel(nil)
		if !timer.Stop() {
			<-done
		}
	})
	return m
}

// doMonitored sends a request over plain HTTP, and monitors it until the body of the response is closed.
func (c *Client) doMonitored(s server, req *http.Request) (*http.Response, error) {
	e := c.endpoint(s)
	if s.policy.limit == 0 {
		return e.http.Do(req)
	}
	m := c.startMonitor(req.Context(), s, heartbeat.NewPulse())
	var connected atomic.Bool
	handshake := heartbeat.NewPulse()
	res, err := e.http.Do(req.WithContext(httptrace.WithClientTrace(m.ctx, &httptrace.ClientTrace{
		TLSHandshakeStart: func() {
			handshake.Restart()
			m.pulse.Restart()
		},
		TLSHandshakeDone: func(_ tls.ConnectionState, err error) {
			if err == nil {
				e.handshake.Store(int64(handshake.Silence()))
			}
		},
		GotConn: func(info httptrace.GotConnInfo) {
			m.pulse.Attach(info.Conn)
			connected.Store(true)
			m.pulse.Restart()
		},
		Got1xxResponse: func(_ int, h textproto.MIMEHeader) error {
			m.heard.Store(true)
			m.pulse.Restart()
			m.pulse.Stranded.Store(h.Get(heartbeat.HeaderStranded) != "")
			return nil
		},
	})))
	if err != nil {
		defer m.stop()
		if m.ctx.Err() != nil {
			return nil, context.Cause(m.ctx)
		}
		if m.heard.Load() || m.reachable.Load() && !connected.Load() {
			return nil, connectionError{withoutURL(err)}
		}
		return nil, err
	}
	e.responded.Store(new(time.Now()))
	m.pulse.Pause()
	m.responded.Store(true)
	m.inBody.Store(res.Header.Get(heartbeat.Header) == heartbeat.InBody)
	res.Body = monitoredBody{m.pulse.Reader(res.Body), res.Body, m}
	return res, nil
}

type monitoredBody struct {
	r    io.Reader
	body io.Closer
	m    *monitor
}

func (b monitoredBody) Read(p []byte) (int, error) {
	n, err := b.r.Read(p)
	if err != nil && b.m.ctx.Err() != nil && err != io.EOF {
		err = context.Cause(b.m.ctx)
	}
	return n, err
}

func (b monitoredBody) Close() error {
	defer b.m.stop()
	return b.body.Close()
}

// run returns the reason to leave the connection, or nil when the request has ended.
func (m *monitor) run() error {
	f := m.c.newFollower("", "")
	defer f.close()
	policy := m.s.policy
	for pause := time.Duration(0); retry.Sleep(m.ctx, pause); {
		if m.heard.Load() || m.responded.Load() || len(*m.c.servers.Load()) == 1 {
			policy.limit = silenceLimit
		}
		pause = policy.limit/2 + m.c.endpoint(m.s).slowness() - m.pulse.Silence()
		if pause <= 0 {
			if err := m.examineSilence(f, policy); err != nil {
				return err
			}
		}
		if !policy.leavesStranded || m.responded.Load() {
			continue
		}
		pause = min(pause, 2*monitorPoll)
		if m.pulse.Stranded.Load() {
			// The delay lets a refusal arrive, after which the outcome of a write is known.
			if m.findsReadyNode() && retry.Sleep(m.ctx, 2*monitorPoll) && m.pulse.Stranded.Load() && !m.responded.Load() {
				return errStranded
			}
			policy.leavesStranded = false // the whole cluster may lack a leader, and then return
		}
	}
	return nil
}

// examineSilence pings servers until the connection shows a sign of life, or there is a reason to leave it.
func (m *monitor) examineSilence(f *follower, policy leavePolicy) error {
	own, warned := m.c.endpoint(m.s), false
	began := time.Now()
	asked := began // the address must answer a ping from this time on
	if last := own.lastAnswer(); policy.limit == silenceLimit && !m.endsSoon(last) && time.Since(last.began) < pingInterval {
		asked = last.began // Many requests share routine pings.
	}
	for pause := time.Duration(0); retry.Sleep(m.ctx, pause); {
		elapsed, silence := time.Since(began), m.pulse.Silence()
		if silence < elapsed {
			break
		}
		hang := hangError(fmt.Sprintf("no sign of life for %v", silence.Round(monitorPoll)))
		ping, answered := own.answerSince(m.checks, asked, true, &m.pings)
		m.reachable.Store(answered)
		waited := time.Since(asked)
		pause = min(max(min(monitorPoll, policy.limit/10), waited/20), time.Second)
		limit := m.longestSilence(ping)
		switch {
		case answered && limit > 0 && silence >= limit+2*ping.took && time.Since(ping.began) > 2*ping.took+2*monitorPoll:
			return connectionError{hang}
		case answered && warned && m.responded.Load():
			return errResponsive // only a new response shows whether the node is up to date
		case answered && !m.endsSoon(ping):
			asked, policy.limit = ping.began.Add(pingInterval), silenceLimit
			pause = time.Until(asked)
		case answered, waited < policy.limit/4:
		case m.otherResponds(asked) && waited >= policy.limit/2+2*ping.took:
			return hang
		case policy.reports && waited >= pingTimeout:
			warned = true
			m.c.health.set(f, FollowerHealth{Err: &UnreachableError{Tries: []Try{{Address: m.s.address, Err: hang}}}})
		}
	}
	if warned && m.responded.Load() {
		return errResponsive
	}
	return nil
}

// longestSilence returns for how long a working connection on the pinged route can be silent, or 0 if there is no bound.
func (m *monitor) longestSilence(ping pingResult) time.Duration {
	switch {
	case m.inBody.Load(), ping.blocked && m.shared.Load(), ping.beats && !m.responded.Load():
		return silenceLimit
	case ping.blocked && !m.responded.Load():
		return m.s.policy.overdue
	}
	return 0
}

// endsSoon reports whether a working connection would end its silence before the next routine ping.
func (m *monitor) endsSoon(ping pingResult) bool {
	limit := m.longestSilence(ping)
	return limit > 0 && limit-m.pulse.Silence() <= pingInterval
}

// otherResponds reports whether any other server has answered a ping since the given time.
func (m *monitor) otherResponds(since time.Time) bool {
	return slices.ContainsFunc(*m.c.servers.Load(), func(s server) bool {
		if s.is(m.s) {
			return false
		}
		_, ok := m.c.endpoint(s).answerSince(m.checks, since, false, &m.pings)
		return ok
	})
}

// findsReadyNode reports whether any address leads to a node that has a leader.
func (m *monitor) findsReadyNode() bool {
	ctx, cancel := context.WithTimeout(m.checks, readyTimeout)
	defer cancel()
	var searches sync.WaitGroup
	var found atomic.Bool
	for _, s := range *m.c.servers.Load() {
		searches.Go(func() {
			find := m.c.endpoint(s).readyNode
			if s.is(m.s) {
				find = m.c.endpoint(s).reconnect
			}
			if find(ctx) != "" {
				found.Store(true)
				cancel()
			}
		})
	}
	searches.Wait()
	return found.Load()
}
