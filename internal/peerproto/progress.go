package peerproto

import "time"

// PeerSeen is what a node remembers of a peer, to notice a disk that was
// rolled back: a peer whose Starts or LastIndex is below this went back, and so did one
// whose start of that number is another one than was seen.
type PeerSeen struct {
	Starts      uint64 `json:"starts"`
	Incarnation string `json:"incarnation,omitempty"` // of the process at that start
	LastIndex   uint64 `json:"last_index"`            // highest committed index the peer was seen to hold
	// WentBack says how it was noticed that the peer's disk went back; empty: it did not.
	// Such a disk is never let in again, however often it is started.
	WentBack string `json:"went_back,omitempty"`
}

// Replication is how far a member has come with the log of the node that leads, by its
// answers.
type Replication struct {
	Term     uint64    // of the leader; 0 when the member has answered none
	Index    uint64    // last entry it is known to hold
	Refusals int       // answers since then that refused what was sent
	At       time.Time // when it last came further
	Failure  string    // why the last request since then was lost; empty if none was
	Busy     bool      // something is on its way to it, or it is about to answer
}
