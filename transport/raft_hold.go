package transport

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// These are the delays between retries of a replication request that is held for an unreachable
// peer (see SetLeading). The delay is normally random between minHoldDelay and maxHoldDelay. It is
// rejectedHoldDelay if the peer is reachable but the handshake is rejected.
const (
	minHoldDelay       = 100 * time.Millisecond
	maxHoldDelay       = 250 * time.Millisecond
	rejectedHoldDelay  = time.Second
	pausedPollInterval = time.Second // between heartbeats to a paused peer
)

// leadership records whether this node is the leader. Its context is canceled and replaced by each
// call to SetLeading(false).
type leadership struct {
	mu     sync.Mutex
	parent context.Context
	leads  bool
	ctx    context.Context
	cancel context.CancelFunc
}

func (l *leadership) init(parent context.Context) {
	l.parent = parent
	l.ctx, l.cancel = context.WithCancel(parent)
}

// contextFor returns a context that is canceled when this node stops leading or p is disconnected.
// It also reports whether this node is the leader.
func (l *leadership) contextFor(p *peer) (ctx context.Context, cancel context.CancelFunc, leads bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	ctx, end := context.WithCancel(l.ctx)
	stop := context.AfterFunc(p.ctx, end)
	return ctx, func() { stop(); end() }, l.leads
}

// SetLeading tells the transport whether this node is the leader.
//
// While this node leads, a replication request to an unreachable peer is held instead of failing,
// because Raft would react to failures with an uninterruptible backoff of up to ten seconds. A held
// request is retried every 100 to 250 ms, and immediately when the peer connects to this node. It
// fails on Disconnect, SetLeading(false) or Close. Heartbeats are held only for a peer that reports
// that it is paused. Vote requests are never held.
//
// Raft waits for its replication requests when it shuts down, so call SetLeading(false) before
// shutting Raft down.
func (t *Transport) SetLeading(leads bool) {
	l := &t.lead
	l.mu.Lock()
	defer l.mu.Unlock()
	if !leads {
		l.cancel()
		l.ctx, l.cancel = context.WithCancel(l.parent)
	}
	l.leads = leads
}

// hold retries a replication request that failed with err until the peer responds. It gives up and
// returns the last error if this node is not the leader or the peer is disconnected.
func (t *Transport) hold(to string, err error, try func(context.Context) error) error {
	if isRemote(err) {
		return err
	}
	p := t.peer(to)
	ctx, cancel, leads := t.lead.contextFor(p)
	defer cancel()
	if !leads {
		return err
	}
	began := time.Now()
	t.log.Debug("suspending replication to an unreachable peer", "peer", to, "error", err)
	back := p.reconnected.Wait()
	for {
		pause := minHoldDelay + rand.N(maxHoldDelay-minHoldDelay)
		if _, rejected := errors.AsType[*RefusedError](err); rejected {
			pause = rejectedHoldDelay
		}
		if !retry.SleepOr(ctx, pause, back) {
			if t.ctx.Err() != nil {
				return raft.ErrTransportShutdown
			}
			return err
		}
		back = p.reconnected.Wait() // before the retry, so that no reconnect is missed
		err = try(ctx)
		if err == nil || isRemote(err) {
			p.behind.Store(true)
			t.log.Debug("resuming replication to a peer that is reachable again", "peer", to, "after", time.Since(began))
			return err
		}
	}
}

// waitUntilResumed blocks while a peer reports that it is paused. It polls with heartbeats, which
// are small, once a second and whenever the peer connects to this node. It returns nil when the
// peer has resumed or is unreachable, and the caller should then retry its request. It returns an
// error if this node stops leading.
func (t *Transport) waitUntilResumed(to string, header raft.RPCHeader, term uint64) error {
	p := t.peer(to)
	ctx, cancel, leads := t.lead.contextFor(p)
	defer cancel()
	if leads && !p.paused.Swap(true) {
		t.log.Debug("suspending replication to a paused peer", "peer", to)
	}
	for leads {
		back := p.reconnected.Wait() // before the request, so that no reconnect is missed
		beat := raft.AppendEntriesRequest{RPCHeader: header, Term: term}
		err := t.request(ctx, to, raftEmptyAppend, &beat, new(raft.AppendEntriesResponse))
		if !errors.Is(err, errPaused) {
			if err == nil {
				p.behind.Store(true)
				t.log.Debug("resuming replication to a peer that is no longer paused", "peer", to)
			}
			p.paused.Store(false)
			return nil
		}
		leads = retry.SleepOr(ctx, pausedPollInterval, back)
	}
	if t.ctx.Err() != nil {
		return raft.ErrTransportShutdown
	}
	return fmt.Errorf("%s is paused", to)
}

// Announce connects to a peer and closes the connection again. If the peer is the leader and is
// holding replication to this node, it retries immediately.
func (t *Transport) Announce(ctx context.Context, id string) error {
	c, err := t.dialPeer(ctx, purposeCall, id) // a learner's certificate permits this purpose
	if err != nil {
		return err
	}
	return c.Close()
}
