package nodestatus

// Waiter is a client that waits for a lock. Nodes infer the waiters from the requests that they
// receive, and use them for display only. The queue of a lock is separate; see [Lock].
type Waiter struct {
	// Session is empty if the client watches the key without naming a session.
	Session string `json:",omitempty"`
	Address string // the client's address
	Node    string // the name of the node that the client is connected to
}

// Waiters lists the waiters that one or more nodes know, by key.
type Waiters struct {
	ByKey map[string][]Waiter
	// Partial is true if a member did not respond, or has more waiters than it records.
	Partial bool
}

// LagHistory holds the staleness of each replica during the last hour, as /v1/lag returns it.
type LagHistory struct {
	// Times holds the time of each sample in seconds since 1970, oldest first.
	Times []int64
	// Staleness maps the name of each member to one value per element of Times. The value is an
	// upper bound on the age of the member's replica in milliseconds, or -1 if no bound is known.
	Staleness map[string][]int64
}
