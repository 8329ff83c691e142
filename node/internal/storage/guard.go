package storage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/wake"
	"github.com/holdfast-db/holdfast/node/internal/asynclog"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// StateGuard controls access to the state. It keeps Raft and readers out while the state is
// replaced, and rejects reads while the state is known to be wrong.
type StateGuard struct {
	*core.Env
	state     core.StateReader
	transport core.RaftControl
	raftLog   *asynclog.Log
	cluster   *core.ClusterView
	up        core.Callbacks

	// stateMu is locked exclusively while the state is replaced under a running Raft instance. It
	// is read-locked to apply entries, to open a view, and to complete a Raft snapshot.
	stateMu wake.Mutex
	// cutsLog is true if the snapshot that the leader is sending ends before this node's log does,
	// or at the same index with an entry of another term.
	cutsLog atomic.Bool
}

// stateMachine wraps the state machine for Raft. It blocks while the state is being replaced, and
// while a corrupt record that an entry needs is being repaired.
type stateMachine struct {
	core.FSM
	guard *StateGuard
}

// WrapFSM returns the state machine that Raft must use.
func (sg *StateGuard) WrapFSM(fsm core.FSM) raft.BatchingFSM { return stateMachine{fsm, sg} }

func (m stateMachine) Apply(l *raft.Log) any { return m.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch applies entries once they are on this node's disk. Raft delivers each entry only once,
// so if an entry needs a corrupt record, ApplyBatch retries until the record has been repaired.
func (m stateMachine) ApplyBatch(l []*raft.Log) []any {
	last := l[len(l)-1]
	if !m.guard.raftLog.WaitDurable(last.Index, nil) {
		return slices.Repeat([]any{error(command.ErrStopping)}, len(l))
	}
	m.guard.transport.AnnounceCommit(last.Index, last.Term) // the members apply in parallel
	if tracer := m.guard.Cfg.Tracer; tracer != nil {
		defer m.guard.up.TraceApplied(tracer, l[0].Index, last.Index, time.Now())
	}
	defer m.guard.Facts.RepairAwaited.Store(false)
	backoff := retry.Backoff{Min: applyRetryDelay, Max: applyMaxRetryDelay}
	for {
		m.guard.stateMu.RLock()
		responses := m.FSM.ApplyBatch(l)
		m.guard.stateMu.RUnlock()
		if err, bad := responses[0].(error); !bad || !errors.Is(err, command.ErrCorrupt) || m.guard.Failure() != nil {
			return responses
		}
		if !m.guard.Facts.RepairAwaited.Swap(true) {
			m.guard.cluster.Notify()
		}
		if !backoff.Wait(m.guard.Ctx) {
			return responses
		}
	}
}

// These constants bound the delay between attempts to apply entries that need a corrupt record.
const (
	applyRetryDelay    = 5 * time.Millisecond
	applyMaxRetryDelay = 200 * time.Millisecond
)

func (m stateMachine) Restore(r io.ReadCloser) error {
	m.guard.stateMu.RLock()
	defer m.guard.stateMu.RUnlock()
	err := m.FSM.Restore(r)
	m.guard.StateReplaced()
	if err == nil && m.guard.cutsLog.Load() {
		// Raft deletes its log, but still treats the deleted last entry as the end of the log, and
		// rejects all entries that follow the snapshot. Only a restart resets that.
		m.guard.Restart("a state transfer has replaced uncommitted log entries")
	}
	return err
}

// snapshots wraps the snapshot store for Raft. A Raft snapshot describes the contents of the state,
// so the wrapper keeps it from being completed while the state is being replaced.
type snapshots struct {
	raft.SnapshotStore
	guard *StateGuard
}

// WrapSnapshots returns the snapshot store that Raft must use.
func (sg *StateGuard) WrapSnapshots(s raft.SnapshotStore) raft.SnapshotStore { return snapshots{s, sg} }

func (s snapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, cIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(v, index, term, c, cIndex, t)
	if err != nil {
		return nil, err
	}
	return snapshotSink{sink, s.guard, index, term}, nil
}

type snapshotSink struct {
	raft.SnapshotSink
	guard *StateGuard
	index uint64
	term  uint64
}

// Write implements raft.SnapshotSink for a snapshot that a leader sends. It rejects a snapshot that
// is not ahead of this node's commit index. Such a request can arrive late, over a connection that
// the leader has abandoned. Raft would reset its log to the snapshot, and lose entries that this
// node has acknowledged since. The transport turns the error into a successful response, because
// this node has all of the snapshot's data.
func (s snapshotSink) Write(b []byte) (int, error) {
	if committed := s.guard.cluster.CommitIndex(); s.index <= committed {
		return 0, fmt.Errorf("%w: the state transfer ends at entry %d, and this node has already committed entry %d",
			raft.ErrNothingNewToSnapshot, s.index, committed)
	}
	term, last := s.guard.cluster.LastEntry()
	s.guard.cutsLog.Store(last > s.index || (last == s.index && term != s.term))
	return s.SnapshotSink.Write(b)
}

func (s snapshotSink) Close() error {
	s.guard.stateMu.RLock()
	defer s.guard.stateMu.RUnlock()
	return s.SnapshotSink.Close()
}

// LockState keeps Raft and readers away from the state until unlock is called.
func (sg *StateGuard) LockState() (unlock func()) {
	sg.stateMu.Lock()
	return sg.stateMu.Unlock
}

// ShareState keeps callers of LockState out until unlock is called.
func (sg *StateGuard) ShareState() (unlock func()) {
	sg.stateMu.RLock()
	return sg.stateMu.RUnlock
}

// View opens a view of this node's current state. It returns command.ErrDiverged while the state is
// known to differ from the leader's, and command.ErrAhead if the state has entries that the cluster
// has lost.
func (sg *StateGuard) View() (command.View, error) {
	sg.stateMu.RLock()
	defer sg.stateMu.RUnlock()
	if err := sg.StateError(); err != nil {
		return nil, err
	}
	return sg.state.View()
}

// WriteSnapshot writes a snapshot file of this node's state. It calls begin with the snapshot's revision,
// and writes to the writer that begin returns. It fails in the same cases as [StateGuard.View], and with
// the errors of [core.StateReader.WriteSnapshot].
func (sg *StateGuard) WriteSnapshot(ctx context.Context, begin func(revision uint64) io.Writer) error {
	if err := sg.StateError(); err != nil {
		return err
	}
	return sg.state.WriteSnapshot(ctx, begin)
}

// StateError returns the reason why this node's state must not be read, or nil.
func (sg *StateGuard) StateError() error {
	if err := sg.Facts.FencedOff(); (errors.Is(err, command.ErrAhead) && !sg.Facts.Superseded.Load()) || errors.Is(err, command.ErrNotReady) {
		return err
	}
	if at := sg.Facts.Diverged(); at != 0 {
		return command.ErrDiverged.With("since revision %d", at)
	}
	return nil
}

// StateReplaced reports that a state transfer has been installed, and returns the state's new index.
func (sg *StateGuard) StateReplaced() (index uint64) {
	index, _ = sg.state.Applied()
	sg.up.StateJumped(index)
	return index
}
