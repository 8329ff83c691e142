package node

import (
	"time"
)

// leaderInTerm identifies a leader and the term in which it leads.
type leaderInTerm struct {
	id   string
	term uint64
}

// leaderID returns the ID of the leader, or "" if this node knows none. While this node's disk is
// down, its Raft instance cannot track the leader, so the result comes from other voters.
func (cv *clusterView) leaderID() string {
	if f := cv.leaderHint.Load(); f != nil {
		return f.id
	}
	if id := cv.raftLeader(); id != "" {
		return id
	}
	return cv.rememberedLeader()
}

// raftLeader returns the ID of the leader that Raft knows, or "".
func (cv *clusterView) raftLeader() string {
	_, id := cv.LeaderWithID()
	return string(id)
}

// leaderTerm returns the term of the leader that leaderID returns.
func (cv *clusterView) leaderTerm() uint64 {
	if s := cv.leaderHint.Load(); s != nil {
		return s.term
	}
	return cv.CurrentTerm()
}

// raftTerm returns Raft's current term, and the leader of that same term if Raft knows it.
func (cv *clusterView) raftTerm() (term uint64, leader string) {
	for {
		term, leader = cv.CurrentTerm(), cv.raftLeader()
		if cv.CurrentTerm() == term {
			return term, leader // Raft forgets the leader before it changes the term
		}
	}
}

// KnowsLeader implements [Node.KnowsLeader].
func (cv *clusterView) KnowsLeader() bool { return cv.leaderID() != "" }

// LastContact implements [Node.LastContact].
func (cv *clusterView) LastContact() (since time.Duration, ok bool) {
	if cv.isLeader() {
		return 0, true
	}
	at := cv.raftState.LastContact()
	if at.IsZero() {
		return time.Since(cv.began), false
	}
	return time.Since(at), true
}

// rememberLeader records the leader that Raft knows now, for rememberedLeader.
func (cv *clusterView) rememberLeader() {
	if term, leader := cv.raftTerm(); leader != "" {
		cv.lastLeader.Store(&leaderInTerm{leader, term})
	}
}

// rememberedLeader returns the leader that a node at a remote site still follows, although Raft has
// forgotten that leader. The leader sends each heartbeat only after the response to the previous
// one, so over a long link heartbeats arrive less often than Raft expects.
func (cv *clusterView) rememberedLeader() string {
	last := cv.lastLeader.Load()
	if last == nil || cv.RoundTrip() == 0 {
		return ""
	}
	if last.term != cv.CurrentTerm() || time.Since(cv.raftState.LastContact()) > cv.remoteTimeout(cv.cfg.Heartbeat, 2) {
		cv.lastLeader.CompareAndSwap(last, nil) // so that a longer round trip cannot revive it
		return ""
	}
	return last.id
}

// setLeaderHint overrides the leader that Raft reports. A nil hint ends the override.
func (cv *clusterView) setLeaderHint(hint *leaderInTerm) {
	if was := cv.leaderHint.Swap(hint); hint != nil && (was == nil || *was != *hint) {
		cv.notify()
	}
}

func (cv *clusterView) hasLeaderHint() bool { return cv.leaderHint.Load() != nil }

// changes returns a channel that is closed at the next call of notify. Callers take it before they
// look at the leader, so that they miss no change.
func (cv *clusterView) changes() <-chan struct{} { return cv.changed.Wait() }

// notify wakes all goroutines that wait for a leader, or for a change in its ability to serve.
func (cv *clusterView) notify() { cv.changed.Notify() }
