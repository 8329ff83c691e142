package core

import (
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
)

// Pong is the response to a ping. It identifies the responding node and its leader.
type Pong struct {
	ID          string `json:"id"`
	Incarnation string `json:"incarnation"`
	// Leader is the ID of the leader that the node knows in Term, which may be the node itself.
	Leader string `json:"leader"`
	Term   uint64 `json:"term"`
	// Disk and Kept answer Inquiry.Disk and Inquiry.Without. They are zero if the question was not
	// asked.
	Disk command.DiskState `json:"disk,omitempty"`
	Kept bool              `json:"kept"` // the last release would take a missing field for true
	// LeaderAddr answers Inquiry.Detached.
	LeaderAddr string `json:"leader_addr,omitempty"`
	// WitnessWaitOver is the result of request.WitnessGate.IsWaitOver.
	WitnessWaitOver bool `json:"settled,omitempty"`
}

// Inquiry holds the optional questions in a ping request. Older versions ignore it.
type Inquiry struct {
	// Disk asks whether the responding node has its data and can write to its disk.
	Disk bool `json:"disk,omitempty"`
	// Without, if set, is the name of a member to leave out. It asks whether the other voters that
	// have their data and can write still form a majority of all voters.
	Without string `json:"without,omitempty"`
	// Detached is the report of a detached learner. It asks for the leader's address.
	Detached *Report `json:"detached,omitempty"`
}

// Origins is the response to MethodOrigins. It holds the responding node's cluster and epoch, and
// the point at which each epoch began.
type Origins struct {
	ClusterID string          `json:"cluster_id"`
	Epoch     uint64          `json:"epoch"`
	Forks     []epochs.Fork   `json:"forks"`
	Outages   command.Outages `json:"outages,omitempty"`
}
