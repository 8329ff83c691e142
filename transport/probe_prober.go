package transport

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// slowPeriods is the interval between low-priority probes, as a multiple of the normal probe
// period. It applies to a healthy link with a non-voter at either end, and to a peer that does not
// support probes.
const slowPeriods = 15

// prober probes the link to one peer on one kind of connection. Only the goroutine that calls run
// accesses its fields, except that monitor.mu guards *result.
//
// While the link is healthy, the prober keeps one connection and sends one full-size message per
// period; the peer's prober tests the other direction. After a failure it reconnects and sends a
// small, a large outbound and a large inbound message in turn, to distinguish the kinds of fault. A
// link is faulty after two consecutive failures, and healthy again after one success.
type prober struct {
	t      *Transport
	to     string
	kind   purpose
	voter  bool
	period time.Duration
	result *peerproto.LinkProbe

	conn     *conn
	size     int       // probe size; does not shrink until a probe succeeds
	failures int       // consecutive failed probes
	began    time.Time // start of the first of those probes
	failed   time.Time // end of the first of those probes
}

func (p *prober) run(ctx context.Context) {
	defer p.closeConn()
	for {
		peer := p.t.peer(p.to)
		news, returned, began := p.t.monitor.changed.Wait(), peer.reconnected.Wait(), time.Now()
		state, err := p.probe(ctx, peer)
		if ctx.Err() != nil {
			return
		}
		if state == peerproto.LinkOK && p.failures > 0 {
			p.t.dropSilent(peer, p.began)
		}
		pause := p.record(state, err, began)
		if p.failures == 1 {
			continue
		}
		if state == peerproto.LinkOK {
			returned = nil
		}
		if left := pause - time.Since(began); left > 0 {
			select {
			case <-time.After(left):
			case <-news:
			case <-returned:
			case <-ctx.Done():
				return
			}
		}
		// Two probers that wake each other must not spin.
		if left := p.period/10 - time.Since(began); left > 0 && !retry.Sleep(ctx, left) {
			return
		}
	}
}

// record stores the result of a probe. It returns the interval from the start of this probe to the
// start of the next.
func (p *prober) record(state peerproto.LinkState, err error, began time.Time) time.Duration {
	m, now := &p.t.monitor, time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	r, was := p.result, p.result.State
	if state.Faulty() {
		p.failures++
		if p.failures == 1 {
			p.began, p.failed = began, now
			return 0
		}
		r.Since, r.Detail = p.failed, err.Error()
	} else {
		if p.failures > 0 || state != was {
			r.Since = now
		}
		p.failures, p.size, r.Detail = 0, 0, ""
	}
	r.State, r.Latest = state, began
	if state.Faulty() != was.Faulty() {
		m.changed.Notify()
	}
	switch {
	case state == peerproto.LinkUnknown, !p.voter && state == peerproto.LinkOK:
		return slowPeriods * p.period
	case !p.voter && state.LosesLargeMessages(): // the link may be slow, so limit the bandwidth for probes
		return min(4*now.Sub(began), slowPeriods*p.period)
	case p.voter && m.recentFault():
		return p.period / fastProbeFactor
	}
	return p.period
}

// probe tests the link once.
func (p *prober) probe(ctx context.Context, peer *peer) (peerproto.LinkState, error) {
	p.size = max(p.size, minProbe)
	if p.voter {
		p.size = max(p.size, min(int(peer.traffic[p.kind].largest.Swap(0)), maxProbe))
	}
	// Probe on a new connection if this is not a link between voters, or if a dial for other
	// traffic has failed since the probe connection was opened. Success on the old connection would
	// hide that new connections fail.
	if f := peer.traffic[p.kind].dialFailure.Load(); !p.voter || (f != nil && p.conn != nil && f.at.After(p.conn.opened)) {
		p.closeConn()
	}
	if p.conn != nil {
		return p.step(ctx, peer, probeMessage{size: p.size}, peerproto.LinkSendFails)
	}
	if err := p.dial(ctx, peer); err != nil {
		return peerproto.LinkUnreachable, err
	}
	state, err := p.step(ctx, peer, probeMessage{}, peerproto.LinkUnreachable)
	if err == nil {
		state, err = p.step(ctx, peer, probeMessage{size: p.size}, peerproto.LinkSendFails)
	}
	if err == nil {
		state, err = p.step(ctx, peer, probeMessage{want: p.size}, peerproto.LinkReceiveFails)
	}
	return state, err
}

func (p *prober) dial(ctx context.Context, peer *peer) (err error) {
	if p.voter {
		var cancel context.CancelFunc
		ctx, cancel = withRunningTimeout(ctx, p.timeout(peer))
		defer cancel()
	}
	if p.conn, err = p.t.dialPeer(ctx, p.kind|purposeProbe, p.to); err != nil {
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		return err
	}
	return nil
}

// step exchanges one message. It returns ifFailed if no response comes in time.
func (p *prober) step(ctx context.Context, peer *peer, m probeMessage, ifFailed peerproto.LinkState) (peerproto.LinkState, error) {
	ctx, cancel := withRunningTimeout(ctx, p.timeout(peer))
	defer cancel()
	m.report = p.t.monitor.reportFor(p.to)
	report, err := p.conn.exchangeProbe(ctx, m)
	switch {
	case err == nil:
		p.t.monitor.receive(p.to, report)
		return peerproto.LinkOK, nil
	case ctx.Err() == nil: // the connection broke, which says nothing about sizes
		ifFailed = peerproto.LinkUnreachable
	}
	p.closeConn()
	return ifFailed, err
}

// timeout returns how long one step may take. Between voters it leaves room for two lost packets.
func (p *prober) timeout(peer *peer) time.Duration {
	if p.voter {
		return p.period*3/4 + min(4*peer.minRTT.get(), p.period)
	}
	return p.t.cfg.Timeout + 3*peer.roundTrip()
}

func (p *prober) closeConn() {
	if p.conn != nil {
		p.conn.abort()
		p.conn = nil
	}
}

var errProbeTimeout = errors.New("no response")

// withRunningTimeout is like context.WithTimeout, but mostly ignores time in which this process was
// stalled, so that a stalled node does not report its links as faulty. It sleeps in several steps,
// and a stall of any length uses up only one of them.
func withRunningTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	const slices = 5
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		for range slices {
			if !retry.Sleep(ctx, d/slices) {
				return
			}
		}
		cancel(errProbeTimeout)
	}()
	return ctx, func() { cancel(nil) }
}

// dropSilent closes or drains the Raft and call connections to a peer on which nothing has arrived
// since probes began to fail. It is called once a new connection works. The old connections may be
// dead, for example because a firewall has lost its state, and each would otherwise have to time
// out.
func (t *Transport) dropSilent(p *peer, since time.Time) {
	silent := func(c *conn) bool { return c.dialed && c.opened.Before(since) && c.lastRead.Load() < since.UnixNano() }
	t.closeConns(func(c *conn) bool { return c.peer == p && c.purpose == purposeRaft && silent(c) })
	for _, bulk := range []bool{false, true} {
		c := t.caller(destination{id: p.id, bulk: bulk})
		if l := c.live.Load(); l != nil && silent(l.conn) {
			c.drain(l)
		}
	}
}
