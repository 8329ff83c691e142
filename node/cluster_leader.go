package node

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
)

type following struct {
	id   string
	term uint64
}

// leaderID is the Raft id of the leader as this node knows it, "" without one. While
// its disk is down its Raft cannot tell, and others do.
func (n *Node) leaderID() string {
	if f := n.leaderHint.Load(); f != nil {
		return f.id
	}
	if id := n.raftLeader(); id != "" {
		return id
	}
	return n.rememberedLeader()
}

// raftLeader is the leader as Raft knows it.
func (n *Node) raftLeader() string {
	_, id := n.raft.LeaderWithID()
	return string(id)
}

// leaderTerm is the term in which leaderID leads.
func (n *Node) leaderTerm() uint64 {
	if s := n.leaderHint.Load(); s != nil {
		return s.term
	}
	return n.raft.CurrentTerm()
}

// raftTerm is Raft's term, and the leader it knows of that very term.
func (n *Node) raftTerm() (term uint64, leader string) {
	for {
		term, leader = n.raft.CurrentTerm(), n.raftLeader()
		if n.raft.CurrentTerm() == term {
			return term, leader // Raft forgets the leader before it changes the term
		}
	}
}

// KnowsLeader reports whether a leader is known now.
func (n *Node) KnowsLeader() bool { return n.leaderID() != "" }

// LastContact is the time since a leader was heard; 0 on the leader. When there
// never was one it is the time since the start, and ok is false.
func (n *Node) LastContact() (since time.Duration, ok bool) {
	if n.isLeader() {
		return 0, true
	}
	at := n.raft.LastContact()
	if at.IsZero() {
		return time.Since(n.began), false
	}
	return time.Since(at), true
}

// rememberLeader records the leader that Raft knows now, for rememberedLeader.
func (n *Node) rememberLeader() {
	if term, leader := n.raftTerm(); leader != "" {
		n.lastLeader.Store(&following{leader, term})
	}
}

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

// setLeaderHint overrides the leader that Raft reports. A nil hint ends the override.
func (n *Node) setLeaderHint(hint *following) {
	if was := n.leaderHint.Swap(hint); hint != nil && (was == nil || *was != *hint) {
		n.notify()
	}
}

func (n *Node) hasLeaderHint() bool { return n.leaderHint.Load() != nil }

// changes returns a channel that is closed at the next call of notify. Callers take it before they
// look at the leader, so that they miss no change.
func (n *Node) changes() <-chan struct{} { return n.changed.Wait() }

// notify wakes all goroutines that wait for a leader, or for a change in its ability to serve.
func (n *Node) notify() { n.changed.Notify() }

// clusterTime is the leader's cluster time: it continues from the last applied
// stamp by the leader's own steady clock, so no wall clock ever moves it.
type clusterTime struct {
	base   command.Stamp // stamp at since
	since  time.Duration // steady clock
	steady func() time.Duration
}

func (t *clusterTime) now() command.Stamp {
	return t.base + command.Stamp(t.steady()-t.since)
}

// tenure returns the clock of this node's current leadership, or nil if it does not lead.
func (n *Node) tenure() *clusterTime { return n.time.Load() }

func (n *Node) setTenure(t *clusterTime) { n.time.Store(t) }

// stamp gives the time of a new entry. Before the term's first entry is applied
// the base is what this node has applied so far; the state machine never lets
// cluster time go back, whatever an entry says.
func (n *Node) stamp() (command.Stamp, time.Time) {
	wall := n.cfg.Clock.Wall()
	if t := n.tenure(); t != nil {
		return t.now(), wall
	}
	s, _ := n.parts.State.Stamp()
	return s, wall
}
