package node

import (
	"context"
	"iter"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/lostwrites"
	"github.com/holdfast-db/holdfast/node/internal/membership"
	"github.com/holdfast-db/holdfast/node/internal/replica"
	"github.com/holdfast-db/holdfast/node/internal/request"
	"github.com/holdfast-db/holdfast/node/internal/service"
	"github.com/holdfast-db/holdfast/node/internal/storage"
)

// This file exposes the types and functions of the layers that other packages need. The layers document them in full.

type (
	// Config holds a node's identity and settings.
	Config = core.Config
	// Parts holds the storage, state machine and transport that a node runs on.
	Parts = core.Parts
	// State is the node's store.
	State = core.State
	// FSM is the state machine.
	FSM = core.FSM
	// Logs holds the operations on the Raft log that the node needs in addition to raft.LogStore.
	Logs = core.Logs
	// Identity stores the node's cluster membership.
	Identity = core.Identity
	// Transport connects the node to the other nodes.
	Transport = core.Transport
	// Caller sends requests to other nodes, and manages the connections that carry them.
	Caller = core.Caller
	// Disk reports the health of the disk that holds the data directory.
	Disk = core.Disk
	// Clock is the source of time by which a node measures leases and staleness.
	Clock = core.Clock
	// SystemClock is the clock of the host.
	SystemClock = core.SystemClock
	// Instant is a point in time, as read from both the monotonic clock and the wall clock.
	Instant = core.Instant
	// Restart is the error that a node reports when it needs to be stopped and started again in the same process.
	Restart = core.Restart
	// CopyError is the fatal error of a node that runs from a copy of the data directory of a running member.
	CopyError = membership.CopyError
	// ReadOnly says why a node cannot use its data directory.
	ReadOnly = core.ReadOnly
)

// These are the defaults for the fields of Config.
const (
	DefaultHeartbeat     = core.DefaultHeartbeat
	DefaultLeaderHoldOff = core.DefaultLeaderHoldOff
	DefaultLogOutage     = core.DefaultLogOutage
	DefaultLogRetention  = core.DefaultLogRetention
	DefaultWait          = core.DefaultWait
)

// DefaultHistory is the default of Config.History.
var DefaultHistory = core.DefaultHistory

// Now returns the current time of c.
func Now(c Clock) Instant {
	return core.Now(c)
}

// Replay applies to the state machine the log entries whose index satisfies after < index <= to.
func Replay(log raft.LogStore, machine raft.BatchingFSM, after, to uint64) error {
	return storage.Replay(log, machine, after, to)
}

// LinkFailed reports whether a request to a member has failed because there was no connection, or the connection
// broke.
func LinkFailed(err error) bool {
	return replica.LinkFailed(err)
}

// FetchState updates a state, which belongs to no running node, with a state transfer from the member at addr.
func FetchState(ctx context.Context, cfg Config, state State, t Transport, addr string) error {
	return replica.FetchState(ctx, cfg, state, t, addr)
}

type (
	// ReadIndex is the position in the log that a node must have applied before it serves a read.
	ReadIndex = request.ReadIndex
	// PausedReport is embedded in the JSON request of node.Node.CheckTokens, because a paused learner sends no [Report].
	PausedReport = request.PausedReport
)

// DataKept asks the members at the addresses in cfg.Join whether a majority of the voters, not counting this node,
// has the cluster's data and can write.
func DataKept(ctx context.Context, cfg Config, t Caller) error {
	return membership.DataKept(ctx, cfg, t)
}

// Preflight asks the nodes at the addresses in cfg.Join whether the cluster would admit this node.
func Preflight(ctx context.Context, cfg Config, clusterID string, t Caller) error {
	return membership.Preflight(ctx, cfg, clusterID, t)
}

// FindClone searches the addresses in cfg.Join for another member of the cluster, from which a node without local
// state could get a state transfer.
func FindClone(ctx context.Context, cfg Config, clusterID string, t Caller) error {
	return membership.FindClone(ctx, cfg, clusterID, t)
}

// FindForks asks the member at addr for its current epoch, and for the point at which each epoch began.
func FindForks(ctx context.Context, t Caller, addr, clusterID string) (forks []epochs.Fork, epoch uint64, err error) {
	return membership.FindForks(ctx, t, addr, clusterID)
}

// LiveFirst yields the addresses in their order, except that those of dead or slow hosts give way to the others.
func LiveFirst(ctx context.Context, t Caller, addresses []string) iter.Seq[string] {
	return core.LiveFirst(ctx, t, addresses)
}

// FindOutages asks the member at addr for the outages that it knows.
func FindOutages(ctx context.Context, t Caller, addr string) (command.Outages, error) {
	return membership.FindOutages(ctx, t, addr)
}

// DiffersAt reports whether the member at addr is known to have another lineage at a revision.
func DiffersAt(ctx context.Context, t Caller, addr string, revision uint64, own command.Lineage) (bool, error) {
	return membership.DiffersAt(ctx, t, addr, revision, own)
}

// LastCommon returns the last revision at which the local state equals the state of the member at addr.
func LastCommon(ctx context.Context, t Caller, addr string, fork epochs.Fork, own uint64, at func(revision uint64) (command.Lineage, error)) (uint64, error) {
	return membership.LastCommon(ctx, t, addr, fork, own, at)
}

// WitnessAt returns a function like node.Node.ReportWitness that calls the member at addr.
func WitnessAt(t Caller, addr string) func(context.Context, command.Witness) error {
	return lostwrites.WitnessAt(t, addr)
}

type (
	// WaiterList tracks the clients of one node that are waiting for locks.
	WaiterList = service.WaiterList
)
