package node

// Counts are what a node has done since its start.
type Counts struct {
	// IndexRequests are the messages to the leader that asked which index reads need.
	// Reads that wait at the same time share one.
	IndexRequests uint64
	// Rounds are the leadership rounds of this node: all reads that wait for one
	// share it.
	Rounds uint64
	// HandOvers are the times this node gave leadership away on purpose.
	HandOvers uint64
	// Unblocked are the steps that this node, as the leader, took because something stood
	// still though the members answered.
	Unblocked uint64
}

// Counts says what this node has done.
func (n *Node) Counts() Counts {
	return Counts{IndexRequests: n.indexRequests.Load(), Rounds: n.roundCount.Load(), HandOvers: n.transferCount.Load(), Unblocked: n.watchdog.steps.Load()}
}
