package peerproto

// Condition is the status that a node reports to the peers that monitor it.
type Condition struct {
	// Term is the node's current Raft term, or 0 if Raft is not running.
	Term uint64
	// Leads reports whether the node is the leader of that term.
	Leads bool
	// Unfit is the reason why the node must not be the leader. It is empty if the node is eligible.
	Unfit string
}

// Liveness is a liveness report about a peer's process. It covers the time since this node began to
// monitor the peer.
type Liveness struct {
	// Missed is the number of consecutive ping intervals, up to now, in which nothing arrived from
	// the peer on any connection. Time during which the monitoring process was itself stalled does
	// not count.
	Missed int
	// Refused reports that there is no connection to the peer and its host refuses new ones. It is
	// cleared when the same process responds again.
	Refused bool
	// Replaced reports that a different process has responded in place of the monitored one.
	Replaced bool
	// Reported is the latest status that the peer has reported, or zero if it has not reported any
	// since monitoring began.
	Reported Condition
}
