package peerproto

import "time"

// PeerSeen records the highest start count and log index that a node has observed of a peer, in
// order to detect that the peer's disk was reverted. A disk revert has happened if the peer reports
// a lower Starts or LastIndex, or the same Starts with a different Incarnation.
type PeerSeen struct {
	Starts      uint64 `json:"starts"`
	Incarnation string `json:"incarnation,omitempty"` // identifies the process of that start
	LastIndex   uint64 `json:"last_index"`            // highest committed index the peer was seen to hold
	// WentBack describes how a revert of the peer's disk was detected, and is empty if none was.
	// A disk that was rolled back is rejected permanently, even after further restarts.
	WentBack string `json:"went_back,omitempty"`
}

// Replication is the leader's view of a member's progress in replicating the log, based on the
// member's responses.
type Replication struct {
	Term     uint64    // the leader's term; 0 if the member has not responded
	Index    uint64    // the last entry that the member is known to have
	Refusals int       // requests that the member has rejected since it last made progress
	At       time.Time // when the member last made progress
	Failure  string    // the error of the last failed request since At, if any
	Busy     bool      // a request to the member is in flight
}
