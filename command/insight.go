package command

// Waiter is a client that waits for a lock. A lock has no queue: nodes know of waiters by what they
// ask, and for display only.
type Waiter struct {
	// Session is empty for a client that watches the key and has not said for whom.
	Session string `json:",omitempty"`
	Address string // of the client
	Node    string // the name of the one it asks
}

// Waiters are those of some nodes.
type Waiters struct {
	ByKey map[string][]Waiter
	// Partial: a member has not answered, or has more waiters than it keeps.
	Partial bool
}

// LagHistory is how old the copies were during the last hour, as /v1/lag shows it.
type LagHistory struct {
	// Times are those of the samples, in seconds since 1970, the oldest first.
	Times []int64
	// Staleness has, by member's name and for each of Times, an upper bound of its copy's age in
	// milliseconds; -1 where none is known.
	Staleness map[string][]int64
}
