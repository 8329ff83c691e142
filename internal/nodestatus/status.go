// Package nodestatus defines the status of a node and the health of the members, as nodes report them.
package nodestatus

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Disk is the current status of a node's disk.
type Disk struct {
	State command.DiskState
	// Stalled is how long the oldest unfinished disk operation has been running.
	Stalled time.Duration
	// Call is the name of that operation.
	Call string
	// Latency is a moving average of the time that an append to the Raft log takes.
	Latency time.Duration
	// Free is the free space in bytes. The disk counts as full when Free is below Reserve.
	Free, Reserve uint64
}

// Predecessor records that an earlier cluster still counts this voter as a member. A new cluster at the
// voter's address is then probably a mistake.
type Predecessor struct {
	Evidence string `json:"evidence"`
	// Replaced is set if the voter's own cluster exists already.
	Replaced bool `json:"replaced,omitempty"`
}

// Outdated records why a data directory is no longer valid for its member. The node can only join
// again as a new member.
type Outdated struct {
	Why string `json:"why"`
	// Ahead is true if the directory holds entries that the cluster lacks, for example after the
	// voters were rolled back to a backup. Otherwise the directory itself was rolled back.
	Ahead bool `json:"ahead,omitempty"`
}

// Err returns command.ErrAhead or command.ErrWentBack, with the reason as its detail.
func (o *Outdated) Err() error {
	if o.Ahead {
		err := command.ErrAhead.With("%s", o.Why)
		err.Message = "node needs a new copy of the data" // after a rebuild, it may have lost no write
		return err
	}
	return command.ErrWentBack.With("%s", o.Why)
}

// Link holds a node's statistics about its connection to another node, the peer.
type Link struct {
	Connected   bool
	Encrypted   bool      // connected, and only with TLS
	LastContact time.Time // when data last arrived from the peer; zero if never
	RemoteAddr  string    // remote host:port of the newest connection
	BytesSent   uint64
	EntriesSent uint64 // entries that the peer has accepted from this node as leader
	Paused      bool   // the peer has told this node, as leader, that its replication is paused
	// Taken is the index of the last entry that the peer has accepted from this node while this
	// node was the leader.
	//
	// Pace is the recent replication rate in bytes of entries per second, or 0 if it is unknown.
	//
	// UnderWay is the number of bytes of later entries that have already reached the peer. It is an
	// estimate based on Pace.
	Taken          uint64
	Pace, UnderWay float64
	// Bandwidth is the throughput of replication in bytes per second while the link limits it, and otherwise 0.
	Bandwidth float64
	// TransferError is the reason why this node recently failed to connect to the peer for a state
	// transfer.
	TransferError string
}

// NodeStatus is a node's current view of itself and of the cluster.
type NodeStatus struct {
	ID, Name, Site  string
	HTTPAddr        string
	RaftAddr        string
	Cluster         command.Cluster
	State           string // "Leader", "Follower", "Candidate", "Learner", "Shutdown"
	Leader          string // name of the leader; empty if unknown
	LeaderID        string
	LeaderRaftAddr  string
	VoterRaftAddrs  []string
	Term            uint64
	LastIndex       uint64 // last entry in the log
	CommitIndex     uint64
	AppliedIndex    uint64 // applied by the state machine
	Revision        uint64
	Lineage         command.Lineage
	LastContact     time.Duration
	RoundTrip       time.Duration // to the home site; 0 at the home site
	Ready           bool
	NotReadyBecause string // why Ready is false
	// Degraded and FaultyLinks have the same meaning as in command.ReplicaStatus. A degraded learner is
	// still ready.
	Degraded    string
	FaultyLinks []command.FaultyLink
	// LocksPaused is for how much longer this node, as the leader, grants no locks.
	LocksPaused time.Duration
	// LocksUnknown is command.LockPause.Unknown, if this node is the leader.
	LocksUnknown bool
	// UnprotectedKeys, WithheldKeys, UnheardJournals and UnreachedRevision are as in command.ReplicaStatus.
	UnheardJournals   string
	UnprotectedKeys   string
	WithheldKeys      string
	UnreachedRevision uint64
	Disk              Disk
	Started           time.Time
	Version           string
	// LeaderChanges counts the changes of leader that this process has seen. ElectionsForced counts
	// how often this node forced its own election because the voters found that there was no
	// leader.
	LeaderChanges, ElectionsForced uint64
}
