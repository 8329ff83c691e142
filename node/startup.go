package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/asynclog"
	"github.com/holdfast-db/holdfast/node/internal/pending"
)

// New brings the state to where it was and starts Raft. The start-up order is
// part of the contract:
//
//  1. a log that ends below the state is dropped: the state holds more, and the
//     log store takes no gaps. So is one that has another entry where the state ends: what
//     the state holds is committed, so nothing in that log is. If neither reaches the commit marker, the node has
//     forgotten what it acknowledged, and is outdated;
//  2. a log that begins above the state's end is preceded by a copy from another
//     member, or Raft would find entries missing and stop the process. So it is
//     with a state that was set aside because it was damaged: the log that is left
//     holds what this node acknowledged and is not in every majority's state yet;
//  3. a node that missed much takes the changes from another member, without
//     Raft's log in between, if one answers at once; then 1 applies;
//  4. the log is applied up to the commit marker, so that reads never go back
//     over a restart, also without a leader (Raft does not persist its commit
//     index);
//  5. a node that was ordered to be the seed of a new home, or has learned of one,
//     enters that epoch (site_epoch.go);
//  6. Raft starts, and ends at once where the node is fenced.
//
// *Restart is returned by a node that is to be started again at once.
//
// The transport must deliver calls to the node only after Start.
func New(ctx context.Context, cfg Config, parts Parts) (*Node, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	n := &Node{
		cfg: cfg, parts: parts, id: cfg.Self.ID, log: cfg.Log, began: time.Now(),
		joining: make(chan struct{}, 1), transferring: make(chan struct{}, 1), started: make(chan struct{}), ended: make(chan struct{}), fatal: make(chan error, 1),
		repairNeeded: make(chan struct{}, 1), left: make(chan struct{}, 1), pendingWrites: pending.NewTracker(), heavy: make(chan struct{}, 1), detector: failureDetector{wake: make(chan struct{}, 1)}, stateMu: newStateLock(),
	}
	n.seen.incarnation = map[string]string{}
	n.voterStarts.Store(1)
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.timers = n.newSessionTimers()
	n.retention.outage = cfg.LogOutage
	n.initPause()
	n.group = groupcommit.New(groupcommit.Config{ // the state machine asks it from the first entry on, which may be one of the log's
		Apply: n.apply, Stamp: n.stamp, Admit: n.admitWrite, MaxInFlight: cfg.InFlight,
	})
	parts.FSM.Observe(n.applied)
	parts.FSM.Awaited(n.awaited)
	if err := n.reconcileLog(ctx); errors.Is(err, command.ErrWentBack) {
		n.markOutdated(outdatedBy(err))
		return nil, &Restart{Reason: "it is to enter the cluster as a new member", Err: err}
	} else if err != nil {
		return nil, err
	}
	if err := n.startupDelta(ctx); err != nil {
		return nil, err
	}
	if err := n.replay(ctx); err != nil {
		return nil, err
	}
	if err := n.enterEpoch(ctx); err != nil {
		return nil, err
	}
	if err := n.startRaft(); err != nil {
		return nil, err
	}
	if n.fencedOff() != nil {
		n.fenceOff()
	}
	return n, nil
}

// reconcileLog makes log and state fit (steps 1 and 2 of New).
func (n *Node) reconcileLog(ctx context.Context) error {
	first, last, err := n.parts.Logs.Bounds()
	if err != nil {
		return fmt.Errorf("read the log's bounds: %w", err)
	}
	holds, err := n.lastHeldIndex()
	if err != nil {
		return err
	}
	marker, _ := n.parts.State.Marker()
	switch {
	case marker > last && marker > holds:
		// Neither the log nor the state reaches what the state once held. Whatever else
		// was lost behind that, this node may have acknowledged it, and knows of none of
		// it any more.
		return command.ErrWentBack.With("its state held entry %d, now it holds %d, and its log ends at %d", marker, holds, last)
	case last == 0:
		return nil
	case first > holds+1:
		n.log.Warn("the log begins above the state: taking a copy first", "log-first", first, "state", holds)
		return n.repairAtStart(ctx, func() bool {
			holds, err := n.lastHeldIndex()
			return err == nil && holds+1 >= first
		})
	}
	return n.dropStaleLog()
}

// entry is what names an entry of the log in all copies of it.
type entry struct{ index, term uint64 }

// logEnds are the entries that the state is known to end with: the last one it saw, and that
// of the snapshot, which may be one it never saw.
func (n *Node) logEnds() ([]entry, error) {
	index, term := n.parts.State.Applied()
	all := []entry{{index, term}}
	snapshots, err := n.parts.Snapshots.List()
	if err != nil {
		return nil, fmt.Errorf("read the state's index: %w", err)
	}
	for _, s := range snapshots {
		all = append(all, entry{s.Index, s.Term})
	}
	return all, nil
}

// HoldsEntry reports whether the state is known to end with an entry, and the log begins
// behind it. So what follows it leaves no gap. Where the log has another one there, those
// before it may be others too: it is to be replaced from where it differs.
func (n *Node) HoldsEntry(index, term uint64) bool {
	_, last, err := n.parts.Logs.Bounds()
	if err != nil || index == 0 || last < index || !errors.Is(n.parts.Log.GetLog(index, new(raft.Log)), raft.ErrLogNotFound) {
		return false
	}
	ends, err := n.logEnds()
	return err == nil && slices.Contains(ends, entry{index, term})
}

// logEnd is the last entry that the state stands for.
func (n *Node) logEnd() (entry, error) {
	ends, err := n.logEnds()
	if err != nil {
		return entry{}, err
	}
	return slices.MaxFunc(ends, func(a, b entry) int { return cmp.Compare(a.index, b.index) }), nil
}

// lastHeldIndex is the index of that entry.
func (n *Node) lastHeldIndex() (uint64, error) {
	end, err := n.logEnd()
	return end.index, err
}

// repairAtStart takes copies from whichever member is found first until the state is
// healed, before Raft starts: of what it lacks, or of everything once that has not mended it.
// The log holds all that this node may have acknowledged beyond a copy, so any member's will do.
func (n *Node) repairAtStart(ctx context.Context, healed func() bool) error {
	for full := false; ; {
		var problem error = errors.New("no --join address is given")
		unmended := false
		for _, addr := range n.cfg.otherAddresses() {
			problem = n.repairFrom(ctx, addr, full)
			unmended = unmended || n.unmended(problem)
			if problem != nil {
				continue
			}
			if healed() {
				return n.dropStaleLog()
			}
			problem = fmt.Errorf("the copy of %s is not enough", addr)
		}
		if unmended && !full {
			full = true
			continue
		}
		n.log.Warn("no copy yet", "error", problem)
		if !retry.Sleep(ctx, time.Second) {
			return fmt.Errorf("no peer gave the copy that the state needs (%w); start a peer, or move the data directory away to join anew", problem)
		}
	}
}

// How long a start may wait for leap: for a member to begin, and in all.
const (
	startupDeltaPatience = 50 * time.Millisecond
	startupDeltaLimit    = time.Second
)

// startupDelta brings a state that missed much to where another member's is (step 3 of
// New): far quicker than by applying the log, since nothing needs to be decided
// again. Whatever goes wrong, Raft's log does it.
func (n *Node) startupDelta(ctx context.Context) error {
	req := n.parts.State.LeapRequest()
	if req == nil || n.Paused() || n.parts.Identity.Promotion() != nil {
		return nil
	}
	n.copying.Lock()
	defer n.copying.Unlock()
	ctx, cancel := context.WithTimeout(ctx, startupDeltaLimit)
	defer cancel()
	impatient := time.AfterFunc(startupDeltaPatience, cancel)
	for _, addr := range n.cfg.otherAddresses() {
		if ctx.Err() != nil {
			break
		}
		began := n.cfg.Clock.Steady()
		c, bytes, err := n.tryCopy(ctx, req, func(ctx context.Context, req []byte) (io.ReadCloser, error) {
			r, err := n.parts.Transport.FetchCopyAddr(ctx, addr, req)
			if err == nil {
				impatient.Stop()
			}
			return r, err
		})
		if err != nil {
			n.log.Debug("there is no delta to begin with", "from", addr, "error", err)
			continue
		}
		n.completed(c, bytes, began)
		return n.dropStaleLog()
	}
	return nil
}

// dropStaleLog drops a log that ends below the state, or has another entry where the
// state ends.
func (n *Node) dropStaleLog() error {
	end, err := n.logEnd()
	if err != nil {
		return err
	}
	_, last, err := n.parts.Logs.Bounds()
	if err != nil || last == 0 {
		return err
	}
	if last >= end.index {
		if term, there := n.parts.Logs.EntryTerm(end.index); !there || term == end.term {
			return nil // it fits, begins behind that entry, or is damaged where nobody needs it
		}
	}
	n.log.Info("dropping a log that the state has left behind", "log-last", last, "state", end.index)
	return n.parts.Logs.Reset()
}

// repairFrom takes from a member what this one lacks, or with full everything, and puts it in
// place while there is no Raft.
func (n *Node) repairFrom(ctx context.Context, addr string, full bool) error {
	n.copying.Lock()
	defer n.copying.Unlock()
	c, err := n.takeCopy(ctx, full, func(ctx context.Context, req []byte) (io.ReadCloser, error) {
		return n.parts.Transport.FetchCopyAddr(ctx, addr, req)
	})
	if err == nil && c.Kind == command.CopyFull {
		err = n.parts.State.SwapCopy(false)
	}
	return err
}

// replay applies the node's own log up to the commit marker (step 4 of New).
func (n *Node) replay(ctx context.Context) error {
	marker, _ := n.parts.State.Marker()
	applied, err := n.lastHeldIndex()
	if err != nil {
		return err
	}
	_, last, err := n.parts.Logs.Bounds()
	if err != nil {
		return fmt.Errorf("read the log's bounds: %w", err)
	}
	to := min(marker, last)
	if to <= applied {
		return nil
	}
	began := time.Now()
	for {
		err := n.applyLog(to)
		if errors.Is(err, command.ErrDamaged) {
			// Nobody serves reads yet, so there is time to ask.
			n.log.Error("a record that the log leads to is damaged", "error", err)
			if err = n.repairAtStart(ctx, func() bool { return len(n.parts.State.Damaged()) == 0 }); err == nil {
				continue
			}
		}
		if err != nil {
			return err
		}
		break
	}
	n.log.Info("replayed the log", "from", applied+1, "to", to, "took", time.Since(began))
	return nil
}

// How much of the log is applied in one step.
const (
	replayEntries = 1024
	replayBytes   = 4 << 20
)

// applyLog applies what the state lacks up to an index from the node's own log,
// around Raft.
func (n *Node) applyLog(to uint64) error {
	from, err := n.lastHeldIndex()
	if err != nil {
		return err
	}
	return Replay(n.parts.Log, n.parts.FSM, from, to)
}

// Replay applies the entries of a log behind one index and up to another. There is no
// Raft meanwhile, or it applies nothing.
func Replay(log raft.LogStore, machine raft.BatchingFSM, after, to uint64) error {
	var logs []*raft.Log
	size := 0
	for index := after + 1; index <= to; index++ {
		l := new(raft.Log)
		if err := log.GetLog(index, l); err != nil {
			return fmt.Errorf("replay log entry %d: %w", index, err)
		}
		if l.Type == raft.LogCommand || l.Type == raft.LogConfiguration {
			logs = append(logs, l)
			size += len(l.Data)
		}
		if len(logs) > 0 && (index == to || len(logs) == replayEntries || size >= replayBytes) {
			for _, r := range machine.ApplyBatch(logs) {
				if err, bad := r.(error); bad {
					return err
				}
			}
			logs, size = nil, 0
		}
	}
	return nil
}

// maxAppendEntries is how many entries go into one message at most. The transport
// bounds its bytes, but only after Raft has read so many from the log, however
// large they are: so many of command.MaxEntry are what the log keeps for the next
// message (store.Logs), and more would be read again and again.
const maxAppendEntries = 64

func (n *Node) startRaft() error {
	rc := raft.DefaultConfig()
	rc.LocalID = raft.ServerID(n.id)
	rc.HeartbeatTimeout = n.cfg.Heartbeat
	rc.ElectionTimeout = n.cfg.Heartbeat
	// A leader that is cut off is replaced before Raft's timers would; until it notices,
	// it takes writes whose outcome stays unknown.
	rc.LeaderLeaseTimeout = n.cfg.Heartbeat / 2
	rc.CommitTimeout = n.cfg.CommitInterval
	rc.MaxAppendEntries = maxAppendEntries
	rc.SnapshotInterval = 10 * time.Second
	rc.SnapshotThreshold, rc.TrailingLogs = n.logBudget()
	rc.NoSnapshotRestoreOnStart = true // the state file is the snapshot
	rc.ShutdownOnRemove = false
	rc.NoLegacyTelemetry = true
	rc.Logger = n.cfg.RaftLog
	// Without Close: a node that leaves Raft because its disk failed goes on
	// talking to its peers, and the library would close what it did not open.
	n.raftLog = asynclog.New(n.parts.Log, n.parts.Logs.Room)
	n.parts.Transport.HoldAnswers(n.raftLog.WaitDurable)
	n.parts.Transport.ReadEntriesFrom(n.raftLog)
	r, err := raft.NewRaft(rc, stateMachine{n.parts.FSM, n}, n.raftLog, n.parts.Stable,
		snapshots{n.parts.Snapshots, n}, struct{ Transport }{n.parts.Transport})
	if err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
	n.raft = r
	go n.raftLog.Run()
	return nil
}

// mayWriteLater reports whether entries are committed by the answers of others only: this
// node leads, and is not the only voter. It is asked on Raft's main loop, where neither
// changes meanwhile.
func (n *Node) mayWriteLater() bool {
	return n.isLeader() && slices.ContainsFunc(n.servers(),
		func(s raft.Server) bool { return s.Suffrage == raft.Voter && string(s.ID) != n.id })
}
