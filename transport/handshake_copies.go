package transport

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// A process that runs from a copy of a member's data directory has the member's ID and certificate, and looks like
// the member after a restart or a move. The only proof of a copy is that the original still responds.

// originalTimeout is how long the original may take to respond, in addition to the round trips between sites.
const originalTimeout = time.Second

// originalSearch is the search for the original of one process. original is set when done is closed.
type originalSearch struct {
	done     chan struct{}
	original string
}

// Original returns the address at which another process runs with the ID of the given one, or "" if it finds none.
// It asks only the address in the members table.
func (t *Transport) Original(process command.Hello) string {
	addr, _ := t.cfg.Node.Resolve(process.ID)
	if addr == "" {
		return ""
	}
	limit := originalTimeout
	if process.Site != t.site {
		limit += 4 * t.RoundTrip("")
	}
	ctx, cancel := context.WithTimeout(t.ctx, limit)
	defer cancel()
	if there, err := t.Identify(ctx, addr); err != nil || there.ID != process.ID || there.Incarnation == process.Incarnation {
		return ""
	}
	return addr
}

// checkNotCopy returns command.ErrWrongIdentity if the peer of c is a copy of a running member. Nothing else in its
// greeting may be believed before this check.
func (t *Transport) checkNotCopy(c *conn, self command.Hello) error {
	peer := c.remote
	recorded, _ := t.cfg.Node.Resolve(peer.ID)
	if recorded == "" || peer.ClusterID != self.ClusterID || peer.Incarnation == self.Incarnation {
		return nil
	}
	moved, original := peer.RaftAddr != recorded, ""
	switch {
	case peer.ID == self.ID:
		if self.RaftAddr == recorded {
			original = recorded
		}
	// A copy can also advertise the original's host name.
	case moved, !c.dialed && peer.Starts > 0 && t.hasCallsWithOtherRun(peer):
		original = t.searchOnce(peer)
	}
	if original == "" {
		return nil
	}
	if peer.ID != self.ID && moved && peer.Starts > 0 && t.Original(peer) == "" {
		// A process may exit after ErrWrongIdentity, which therefore needs a response from the other one now.
		return command.ErrPeer.With("%s has recently run at %s too, and may only be restarting there", peer.Name, original)
	}
	err := command.ErrWrongIdentity.With("two processes run as %s: the member at %s, and another at %s", peer.Name, original, addressOf(c, moved))
	// At an unchanged address, this may be the last handshake of a run that has ended.
	if t.cfg.Rejected != nil && (peer.ID == self.ID || (moved && peer.Starts > 0)) {
		t.cfg.Rejected(peer.Name, peer.Site, err)
	}
	return err
}

// addressOf describes where the peer of c runs. Its advertised address helps only if that is not the original's.
func addressOf(c *conn, moved bool) string {
	if moved {
		return fmt.Sprintf("%.100s", c.remote.RaftAddr)
	}
	return c.RemoteAddr().String()
}

// hasCallsWithOtherRun reports whether a call connection leads to another process with the peer's ID. Such a connection
// is closed within Config.DeadAfter when that process dies.
func (t *Transport) hasCallsWithOtherRun(peer command.Hello) bool {
	p := t.peer(peer.ID)
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.conns {
		if c.purpose&^purposeProbe == purposeCall && c.remote.Incarnation != peer.Incarnation {
			return true
		}
	}
	return false
}

// ForgetOriginals makes the next handshake of each process search for its original again.
func (t *Transport) ForgetOriginals() { t.searches.Clear() }

// searchOnce is like Original, but keeps the result until Prune or ForgetOriginals. A member that has moved away from a
// silent address thus waits only once, and a running copy cannot take the vote of an original that restarts.
func (t *Transport) searchOnce(peer command.Hello) string {
	stored, begun := t.searches.LoadOrStore(peer.ID+" "+peer.Incarnation, &originalSearch{done: make(chan struct{})})
	search := stored.(*originalSearch)
	if !begun {
		search.original = t.Original(peer)
		close(search.done)
	}
	<-search.done
	return search.original
}
