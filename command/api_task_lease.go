package command

import "time"

// TaskLease is the leader's view of a task lease: a background task, such as a backup or a job, that one
// node runs for the whole cluster.
type TaskLease struct {
	Name string
	// Node and Site name the member that holds the lease, or held it last.
	Node, Site string
	// Held is false once the holder has been silent for so long that another member may take over.
	Held   bool
	Silent time.Duration
	// Report is the latest progress report from a holder.
	Report []byte
}
