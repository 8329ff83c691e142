package core

import (
	"time"
)

// LeaderInTerm identifies a leader and the term in which it leads.
type LeaderInTerm struct {
	ID   string
	Term uint64
}

// LeaderID returns the ID of the leader, or "" if this node knows none. While this node's disk is
// down, its Raft instance cannot track the leader, so the result comes from other voters.
func (cv *ClusterView) LeaderID() string {
	if f := cv.leaderHint.Load(); f != nil {
		return f.ID
	}
	if id := cv.RaftLeader(); id != "" {
		return id
	}
	return cv.rememberedLeader()
}

// RaftLeader returns the ID of the leader that Raft knows, or "".
func (cv *ClusterView) RaftLeader() string {
	_, id := cv.LeaderWithID()
	return string(id)
}

// leaderTerm returns the term of the leader that LeaderID returns.
func (cv *ClusterView) leaderTerm() uint64 {
	if s := cv.leaderHint.Load(); s != nil {
		return s.Term
	}
	return cv.CurrentTerm()
}

// RaftTerm returns Raft's current term, and the leader of that same term if Raft knows it.
func (cv *ClusterView) RaftTerm() (term uint64, leader string) {
	for {
		term, leader = cv.CurrentTerm(), cv.RaftLeader()
		if cv.CurrentTerm() == term {
			return term, leader // Raft forgets the leader before it changes the term
		}
	}
}

// KnowsLeader reports whether this node currently knows which node is the leader.
func (cv *ClusterView) KnowsLeader() bool { return cv.LeaderID() != "" }

// LastContact returns the time since this node last heard from a leader, or 0 if it is the leader.
// If it has never heard from one, LastContact returns the time since the node started, and ok is
// false.
func (cv *ClusterView) LastContact() (since time.Duration, ok bool) {
	if cv.IsLeader() {
		return 0, true
	}
	at := cv.RaftState.LastContact()
	if at.IsZero() {
		return time.Since(cv.began), false
	}
	return time.Since(at), true
}

// RememberLeader records the leader that Raft knows now, for rememberedLeader.
func (cv *ClusterView) RememberLeader() {
	if term, leader := cv.RaftTerm(); leader != "" {
		cv.lastLeader.Store(&LeaderInTerm{leader, term})
	}
}

// rememberedLeader returns the leader that a node at a remote site still follows, although Raft has
// forgotten that leader. The leader sends each heartbeat only after the response to the previous
// one, so over a long link heartbeats arrive less often than Raft expects.
func (cv *ClusterView) rememberedLeader() string {
	last := cv.lastLeader.Load()
	if last == nil || cv.RoundTrip() == 0 {
		return ""
	}
	if last.Term != cv.CurrentTerm() || time.Since(cv.RaftState.LastContact()) > cv.RemoteTimeout(cv.Cfg.Heartbeat, 2) {
		cv.lastLeader.CompareAndSwap(last, nil) // so that a longer round trip cannot revive it
		return ""
	}
	return last.ID
}

// SetLeaderHint overrides the leader that Raft reports. A nil hint ends the override.
func (cv *ClusterView) SetLeaderHint(hint *LeaderInTerm) {
	if was := cv.leaderHint.Swap(hint); hint != nil && (was == nil || *was != *hint) {
		cv.Notify()
	}
}

// HasLeaderHint reports whether SetLeaderHint overrides the leader that Raft reports.
func (cv *ClusterView) HasLeaderHint() bool { return cv.leaderHint.Load() != nil }

// Changes returns a channel that is closed at the next call of Notify. Callers take it before they
// look at the leader, so that they miss no change.
func (cv *ClusterView) Changes() <-chan struct{} { return cv.changed.Wait() }

// Notify wakes all goroutines that wait for a leader, or for a change in its ability to serve.
func (cv *ClusterView) Notify() { cv.changed.Notify() }
