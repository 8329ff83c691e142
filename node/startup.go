package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/storage"
)

// New recovers the node's state and starts Raft. It takes these steps, and their order matters:
//
//  1. It deletes the log if it ends before the state does, because the log store does not allow
//     gaps. It also deletes a log that has a conflicting entry at the state's last index: the state
//     holds only committed entries, so that entry and all after it are uncommitted. If neither the
//     log nor the state reaches the commit marker, the node has lost entries that it acknowledged,
//     and marks itself as outdated.
//  2. If there is a gap between the end of the state and the start of the log, it fetches a state
//     transfer from another member, because Raft would panic on the missing entries. This also
//     happens after a corrupt state was set aside. The log is kept, because it has entries that
//     this node acknowledged and that other members may not have applied yet.
//  3. If the node is far behind and another member responds immediately, it fetches a delta instead
//     of catching up from the log. Then it repeats step 1.
//  4. It applies the log up to the commit marker, so that reads never return older data after a
//     restart, even without a leader. Raft does not persist its commit index. It then
//     returns a [CopyError] if the member still runs at another address.
//  5. If the node was asked to be the seed of a new home site, or has learned of a new home site,
//     it enters that epoch (see membership/site_epoch.go).
//  6. It starts Raft, and shuts it down again immediately if the node is fenced.
//
// If New returns a [*Restart] error, the caller should start the node again immediately.
//
// The transport must not deliver calls to the node before [Node.Start].
func New(ctx context.Context, cfg Config, parts Parts) (*Node, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	n := assemble(cfg, parts)
	if err := n.stack.Recovery.ReconcileLog(ctx); errors.Is(err, command.ErrWentBack) {
		n.stack.Fence.MarkOutdated(storage.OutdatedBy(err))
		return nil, &Restart{Reason: "this node must rejoin the cluster as a new member", Err: err}
	} else if err != nil {
		return nil, err
	}
	if err := n.stack.Transfers.StartupDelta(ctx); err != nil {
		return nil, err
	}
	if err := n.stack.Recovery.Replay(ctx); err != nil {
		return nil, err
	}
	if err := n.stack.Peers.CheckMoved(); err != nil {
		return nil, err
	}
	if err := n.stack.Promotion.EnterEpoch(ctx); err != nil {
		return nil, err
	}
	if err := n.stack.LocalLog.VerifyTail(); err != nil {
		return nil, err
	}
	if err := n.stack.Joiner.RecallPredecessor(); err != nil {
		return nil, err
	}
	if err := n.startRaft(); err != nil {
		return nil, err
	}
	n.stack.Witnesses.WaitOver.Store(n.stack.Cluster.LastIndex() == 0) // a new data directory has not been rolled back
	if n.env.Facts.FencedOff() != nil {
		n.stack.Fence.FenceOff()
	}
	return n, nil
}

// startRaft configures and starts hashicorp/raft (step 6 of New).
func (n *Node) startRaft() error {
	rc := raft.DefaultConfig()
	rc.LocalID = raft.ServerID(n.env.ID)
	rc.HeartbeatTimeout = n.env.Cfg.Heartbeat
	rc.ElectionTimeout = n.env.Cfg.Heartbeat
	// The voters replace a leader that is cut off sooner than Raft's timers would. Keep the lease
	// short, because until the old leader notices, it accepts writes whose outcome stays unknown.
	rc.LeaderLeaseTimeout = n.env.Cfg.Heartbeat / 2
	rc.CommitTimeout = n.env.Cfg.CommitInterval
	rc.MaxAppendEntries = maxAppendEntries
	rc.SnapshotInterval = 10 * time.Second
	rc.SnapshotThreshold, rc.TrailingLogs = n.stack.LogKeeper.LogBudget()
	rc.NoSnapshotRestoreOnStart = true // the state file is the snapshot
	rc.ShutdownOnRemove = false
	rc.NoLegacyTelemetry = true
	rc.Logger = n.env.Cfg.RaftLog
	n.parts.Transport.HoldResponses(n.stack.Raft.RaftLog.WaitDurable)
	n.parts.Transport.ReadEntriesFrom(n.stack.Raft.RaftLog)
	r, err := raft.NewRaft(rc, n.stack.Guard.WrapFSM(n.parts.FSM), n.stack.Raft.RaftLog, n.parts.Stable,
		n.stack.Guard.WrapSnapshots(n.parts.Snapshots), raftTransport{n.parts.Transport, n.stack.Cluster.AwaitsEpoch})
	if err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
	n.stack.Raft.Raft = r
	go n.stack.Raft.RaftLog.Run()
	return nil
}

// raftTransport is the transport as hashicorp/raft sees it. It hides Close, which Raft would call at shutdown, because a
// node that leaves Raft after a disk failure still needs to talk to its peers.
type raftTransport struct {
	Transport
	awaitsEpoch func() bool // the node then asks for no votes
}

func (t raftTransport) RequestPreVote(id raft.ServerID, at raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if t.awaitsEpoch() {
		return command.ErrNotReady
	}
	return t.Transport.RequestPreVote(id, at, req, resp)
}

func (t raftTransport) RequestVote(id raft.ServerID, at raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if t.awaitsEpoch() {
		return command.ErrNotReady
	}
	return t.Transport.RequestVote(id, at, req, resp)
}

// maxAppendEntries is the maximum number of entries in one AppendEntries message. The transport
// limits a message's bytes, but only after Raft has read this many entries from the log, whatever
// their size. The log's cache (see package raftlog) holds this many entries of size
// command.MaxEntry for the next message. With a higher value, entries would be read from disk
// repeatedly.
const maxAppendEntries = 64
