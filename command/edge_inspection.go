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

// EdgeLog is the recent log of one edge, as /v1/edges/NAME/log returns it.
type EdgeLog struct {
	// Lines holds the lines at level info and above, oldest first, in the edge's own log format.
	Lines []string
}

// EdgeInquiry is an operator's request to a running edge.
type EdgeInquiry struct {
	// Name and ID identify the edge.
	Name, ID string
	// Lines is the number of log lines to return.
	Lines int `json:",omitempty"`
}

// EdgeInspection is an edge's response to an EdgeInquiry.
type EdgeInspection struct {
	Status EdgeStatus
	Log    EdgeLog
}
