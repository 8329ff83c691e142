package node

import (
	"cmp"
	"context"
	"math/bits"
	"time"
)

// RoundTrip returns the measured round trip from this node to the home site. It is 0 at home.
func (n *Node) RoundTrip() time.Duration { return time.Duration(n.homeRoundTrip.Load()) }

// updateRoundTrip takes the round trip to the last known leader, or the longest if there is none. The
// others may have been measured only once, and while they were starting.
func (n *Node) updateRoundTrip(w *linkWatch) {
	w.lastLeader = cmp.Or(n.leaderID(), w.lastLeader)
	if !n.cfg.Home {
		n.setRoundTrip(cmp.Or(n.parts.Transport.RoundTrip(w.lastLeader), n.parts.Transport.RoundTrip("")))
	}
}

// remoteTimeout extends a timeout that suits the home site by the given number of round trips to it.
func (n *Node) remoteTimeout(base time.Duration, trips int) time.Duration {
	return base + time.Duration(trips)*n.RoundTrip()
}

// anySiteTimeout extends a timeout so that a request can reach any other site, also over a new
// connection. That takes a round trip each for TCP, TLS, the introduction and the request.
func anySiteTimeout(t Transport, base time.Duration) time.Duration { return base + 4*t.RoundTrip("") }

// connectToVoters connects to all voters in the background. Any of them may be about to lead, and
// connecting only then would cost several round trips more.
func (n *Node) connectToVoters(voters []string) {
	for _, id := range voters {
		n.loop(func() {
			ctx, cancel := context.WithTimeout(n.ctx, n.remoteTimeout(n.cfg.RoundTimeout, 4))
			defer cancel()
			_, _ = n.parts.Transport.Call(ctx, id, methodTerm, nil) // only the connection is wanted
		})
	}
}

// slowStartTrips returns about how many more round trips TCP needs to send so many bytes over a
// connection that was idle.
func slowStartTrips(bytes int) int { return bits.Len(uint(bytes / (14 << 10))) }

// rememberedLeader returns the leader that a node at a remote site still follows, although Raft has
// forgotten it. The leader sends a heartbeat only after the response to the last one, so over a long
// link they come less often than Raft expects.
func (n *Node) rememberedLeader() string {
	last := n.lastLeader.Load()
	if last == nil || n.RoundTrip() == 0 {
		return ""
	}
	if last.term != n.raft.CurrentTerm() || time.Since(n.raft.LastContact()) > n.remoteTimeout(n.cfg.Heartbeat, 2) {
		n.lastLeader.CompareAndSwap(last, nil) // a longer round trip must not bring it back
		return ""
	}
	return last.id
}
