package transport

import (
	"time"

	"github.com/holdfast-db/holdfast/internal/peerproto"
)

// Timeouts toward a peer at another site grow with the measured round trip. Within a site they are
// fixed. Otherwise the slow responses of a stalling node would lengthen the timeouts that are meant
// to detect its failure.

// roundTripLimit caps the round trip that timeouts are derived from.
const roundTripLimit = 2 * peerproto.MaxRoundTrip

// recordPing records the round-trip time of a ping.
func (p *peer) recordPing(rtt time.Duration) {
	p.minRTT.note(time.Now(), rtt)
	p.noteRoundTrip(rtt)
	if old := p.rtt.Load(); old > 0 {
		rtt = time.Duration(old) + (rtt-time.Duration(old))/8
	}
	p.rtt.Store(int64(max(rtt, 1)))
}

// noteRoundTrip records a round-trip time that is used only until the next ping, and does not enter
// the smoothed average. This suits the duration of a handshake, which may be inflated by waiting
// for a peer that is still starting.
func (p *peer) noteRoundTrip(rtt time.Duration) { p.latestRTT.Store(int64(max(rtt, 1))) }

// measuredRoundTrip returns the round trip to a peer at another site. It rises with the first slow
// sample and falls gradually. It is 0 within the site, and before the first sample.
func (p *peer) measuredRoundTrip() time.Duration {
	if !p.otherSite.Load() {
		return 0
	}
	return min(time.Duration(max(p.rtt.Load(), p.latestRTT.Load())), roundTripLimit)
}

// roundTrip is like measuredRoundTrip, but returns peerproto.MaxRoundTrip for a peer at another
// site that has not been measured yet.
func (p *peer) roundTrip() time.Duration {
	if p.otherSite.Load() && p.latestRTT.Load() == 0 {
		return peerproto.MaxRoundTrip
	}
	return p.measuredRoundTrip()
}

// RoundTrip returns the round trip to a node at another site, or the longest to any such node if id
// is empty. It is 0 for a node at this site, and for one that has not been measured.
func (t *Transport) RoundTrip(id string) (longest time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if id != "" {
		if p := t.peers[id]; p != nil {
			return p.measuredRoundTrip()
		}
		return 0
	}
	for _, p := range t.peers {
		longest = max(longest, p.measuredRoundTrip())
	}
	return longest
}

// timeout returns how long a Raft request on this connection may make no progress.
func (c *conn) timeout() time.Duration { return c.t.cfg.Timeout + 2*c.peer.roundTrip() }

// dialTimeout returns how long connecting to a node may take. Connecting needs up to three round
// trips: for TCP, TLS and the handshake. Unless the node is known to be at this site, the timeout
// allows for the longest supported round trip instead of the measured one. The link may have become
// slower since the last measurement, and measuring it again requires a connection.
func (t *Transport) dialTimeout(id string) time.Duration {
	t.mu.Lock()
	p := t.peers[id]
	t.mu.Unlock()
	if p == nil {
		return t.cfg.DialTimeout + 3*peerproto.MaxRoundTrip
	}
	if p.contact.Load() != 0 && !p.otherSite.Load() {
		return t.cfg.DialTimeout
	}
	return t.cfg.DialTimeout + 3*max(p.roundTrip(), peerproto.MaxRoundTrip)
}
