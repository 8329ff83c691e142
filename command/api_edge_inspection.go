package command

// The limits of the log that an edge keeps in memory for its operators.
const (
	// MaxEdgeLogLines is the number of lines, and MaxEdgeLogBytes their total size.
	MaxEdgeLogLines = 1000
	MaxEdgeLogBytes = 128 << 10
)

// EdgeStatus is the status of one edge, as /v1/edges/NAME/status returns it.
type EdgeStatus struct {
	// Edge is what the members know about the edge.
	Edge Edge
	EdgeSelfReport
}

// EdgeSelfReport is an edge's own view of itself.
type EdgeSelfReport struct {
	// Ready and NotReadyBecause tell what /readyz returns at the edge.
	Ready           bool
	NotReadyBecause string `json:",omitempty"`
	// Uptime is the number of seconds since the edge started.
	Uptime float64
	// Replica is what /v1/replica/status returns at the edge.
	Replica ReplicaStatus
}

// EdgeReach is the response of /v1/edges/NAME/reach.
type EdgeReach struct {
	// Follows is keyed by learner name. It is true if the edge could follow that learner after its promotion, which
	// requires a connection to that learner or to any learner in the edge's join list.
	Follows map[string]bool
}

// EdgeLog is the recent log of one edge, as /v1/edges/NAME/log returns it.
type EdgeLog struct {
	// Lines holds the lines at level info and above, oldest first, in the edge's own log format.
	Lines []string
}

// SetAsideRequest lists a node's set-aside files. If File is set, it first reads that file from Offset,
// deletes it, or marks it as resolved (Settle).
type SetAsideRequest struct {
	File   string
	Offset uint64
	Delete bool
	Settle bool `json:",omitempty"`
}

// SetAsideFiles is the response to a SetAsideRequest.
type SetAsideFiles struct {
	Files []SetAsideFile
	// Data is the next part of the requested file. It is empty at the end of the file.
	Data []byte `json:",omitempty"`
	// Recovered is the first revision after the cluster's last recovery, according to the member that has passed the request on.
	Recovered uint64 `json:",omitempty"`
}

// SetAsideFile describes a file with changes that the cluster may have lost.
type SetAsideFile struct {
	Name string
	Size uint64
	// Settled is set once the changes are in the cluster or have been dismissed. The node then no longer warns of the file.
	Settled bool `json:",omitempty"`
}
