package transport

import (
	"sync"
	"time"
)

// A learner calls the leader twice a second for a freshness proof, which shows each of them that
// the other is alive. While such calls succeed and the learner is in sync, the link between the two
// is quiet: the leader's responses serve as its heartbeats, and the other messages that carry no
// news are sent only once per quietCheckInterval. Those are Raft's heartbeats, its empty
// AppendEntries requests, and the pings on the call connections in both directions.
//
// A link stays quiet only until the next call is overdue, so a fault restores the usual traffic,
// and with it the usual timeouts. No response is made up for the leader's Raft instance, which just
// waits longer for each real one.

// quietCheckInterval is how often each connection of a quiet link is still tested.
const quietCheckInterval = 5 * time.Second

// quietLink records whether the link to a peer is quiet.
type quietLink struct {
	mu       sync.Mutex
	until    time.Time // guarded by mu; when the link stops being quiet
	accepted time.Time // guarded by mu; when the peer accepted the last heartbeat, or zero if it did not
}

// skips reports whether a message without news may be omitted, given when the last one was sent.
func (q *quietLink) skips(last time.Time) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.delayLocked(last) > 0
}

// heartbeatDelay returns how long the next heartbeat may wait, which may be negative.
func (q *quietLink) heartbeatDelay() time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.delayLocked(q.accepted)
}

func (q *quietLink) delayLocked(last time.Time) time.Duration {
	return min(time.Until(q.until), time.Until(last.Add(quietCheckInterval)))
}

// recordHeartbeat records the outcome of a heartbeat to the peer.
func (q *quietLink) recordHeartbeat(accepted bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if accepted {
		q.accepted = time.Now()
	} else {
		q.accepted, q.until = time.Time{}, time.Time{}
	}
}

// KeepQuiet makes the link from this leader to a peer quiet for the duration d, and reports whether
// it did. If so, the caller must have the peer call InjectHeartbeat.
//
// The peer must be a non-voter at another site, and must have accepted the last heartbeat that was
// due. A peer that can call the leader but cannot receive its entries thus still loses the leader.
func (t *Transport) KeepQuiet(id string, d time.Duration) bool {
	p := t.peer(id)
	if !p.otherSite.Load() || t.cfg.Node.Votes(id) || t.cfg.Node.Muted() {
		return false
	}
	q := &p.quiet
	q.mu.Lock()
	defer q.mu.Unlock()
	if time.Since(q.accepted) > quietCheckInterval+d {
		return false
	}
	q.until = time.Now().Add(d)
	return true
}

// InjectHeartbeat passes the local Raft the heartbeat that the leader of term has withheld because
// of KeepQuiet. The caller must have just received a response from that leader. InjectHeartbeat
// does not block.
func (t *Transport) InjectHeartbeat(leaderID string, term uint64) {
	q := &t.peer(leaderID).quiet
	q.mu.Lock()
	q.until = time.Now().Add(t.cfg.PingInterval) // on this side, only the next ping depends on it
	q.mu.Unlock()
	t.injectEmpty(leaderID, term)
}

// delayHeartbeat blocks until a heartbeat to p is due. It returns early if this node stops leading,
// or if p connects to this node, because p may have restarted and not know the leader.
func (t *Transport) delayHeartbeat(p *peer) {
	delay := p.quiet.heartbeatDelay()
	if delay <= 0 {
		return
	}
	ctx, cancel, leads := t.lead.contextFor(p)
	defer cancel()
	for back := p.reconnected.Wait(); leads && delay > 0; delay = p.quiet.heartbeatDelay() {
		select {
		case <-time.After(delay):
		case <-back:
			return
		case <-ctx.Done():
			return
		}
	}
}
