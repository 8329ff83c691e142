package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"go.opentelemetry.io/otel/trace"
	"golang.org/x/sync/semaphore"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node/internal/asynclog"
)

// stateMachine is the state machine as Raft drives it: it holds still while the state
// is exchanged, and waits for what is damaged to be mended.
type stateMachine struct {
	FSM
	guard *stateGuard
}

func (m stateMachine) Apply(l *raft.Log) any { return m.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch applies entries. Raft hands each over once, so when a record that a
// decision needs is damaged they wait here until the node has had it mended.
func (m stateMachine) ApplyBatch(l []*raft.Log) []any {
	if !m.guard.raftLog.WaitDurable(l[len(l)-1].Index, nil) {
		return slices.Repeat([]any{error(command.ErrStopping)}, len(l))
	}
	if tracer := m.guard.cfg.Tracer; tracer != nil {
		defer m.guard.tracer.applied(tracer, l[0].Index, l[len(l)-1].Index, time.Now())
	}
	defer m.guard.repairAwaited.Store(false)
	backoff := retry.Backoff{Min: applyRetryDelay, Max: applyMaxRetryDelay}
	for {
		m.guard.stateMu.RLock()
		responses := m.FSM.ApplyBatch(l)
		m.guard.stateMu.RUnlock()
		if err, bad := responses[0].(error); !bad || !errors.Is(err, command.ErrDamaged) || m.guard.Failure() != nil {
			return responses
		}
		if !m.guard.repairAwaited.Swap(true) {
			m.guard.cluster.notify()
		}
		if !backoff.Wait(m.guard.ctx) {
			return responses
		}
	}
}

// How often entries that met damage are tried again.
const (
	applyRetryDelay    = 5 * time.Millisecond
	applyMaxRetryDelay = 200 * time.Millisecond
)

func (m stateMachine) Restore(r io.ReadCloser) error {
	m.guard.stateMu.RLock()
	defer m.guard.stateMu.RUnlock()
	err := m.FSM.Restore(r)
	m.guard.stateReplaced()
	if err == nil && m.guard.cutsLog.Load() {
		// Raft drops its log, but goes on taking the last entry of it for its end, and
		// refuses all that follows the copy.
		m.guard.Restart("a copy has taken the place of entries that were never committed")
	}
	return err
}

// snapshots is the snapshot store as Raft uses it: a snapshot says what the state
// holds, and must not say it of a state that is being exchanged.
type snapshots struct {
	raft.SnapshotStore
	guard *stateGuard
}

func (s snapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, cIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(v, index, term, c, cIndex, t)
	if err != nil {
		return nil, err
	}
	return snapshotSink{sink, s.guard, index}, nil
}

type snapshotSink struct {
	raft.SnapshotSink
	guard *stateGuard
	index uint64
}

// Write implements raft.SnapshotSink, for a snapshot that a leader sends. A request may come
// late, by a connection that the leader has given up and gone on without. Raft would take its
// log back to that, and drop entries that this node has acknowledged since. The transport tells
// the leader that all of it is here.
func (s snapshotSink) Write(b []byte) (int, error) {
	if committed := s.guard.cluster.CommitIndex(); s.index <= committed {
		return 0, fmt.Errorf("%w: the copy ends with entry %d, and %d is committed here", raft.ErrNothingNewToSnapshot, s.index, committed)
	}
	s.guard.cutsLog.Store(s.guard.cluster.LastIndex() > s.index)
	return s.SnapshotSink.Write(b)
}

func (s snapshotSink) Close() error {
	s.guard.stateMu.RLock()
	defer s.guard.stateMu.RUnlock()
	return s.SnapshotSink.Close()
}

// stateGuard controls access to the state. It keeps Raft and readers out while the state is
// replaced, and rejects reads while the state is known to be wrong.
type stateGuard struct {
	*env
	state    StateReader
	raftLog  *asynclog.Log
	cluster  *clusterView
	verifier interface{ Diverged() uint64 }
	tracer   interface {
		applied(tracer trace.Tracer, first, last uint64, began time.Time)
	}
	fence interface{ fencedOff() error }
	// stateJumped is called when the state has reached index without applying each entry.
	stateJumped func(index uint64)

	// stateMu is held while the state is exchanged under Raft, and shared by who
	// hands it entries, opens a view or says what it holds.
	stateMu stateLock
	// cutsLog: the copy that the leader sends ends before this node's log does.
	cutsLog atomic.Bool
	// repairAwaited: entries wait until what they need of the state is mended.
	repairAwaited atomic.Bool
}

// lockState keeps Raft and readers away from the state until unlock is called.
func (sg *stateGuard) lockState() (unlock func()) {
	sg.stateMu.Lock()
	return sg.stateMu.Unlock
}

// shareState keeps callers of lockState out until unlock is called.
func (sg *stateGuard) shareState() (unlock func()) {
	sg.stateMu.RLock()
	return sg.stateMu.RUnlock
}

// awaitsRepair reports whether the state machine is waiting for a corrupt record to be repaired.
func (sg *stateGuard) awaitsRepair() bool { return sg.repairAwaited.Load() }

// View implements [Node.View].
func (sg *stateGuard) View() (command.View, error) {
	sg.stateMu.RLock()
	defer sg.stateMu.RUnlock()
	if err := sg.stateError(); err != nil {
		return nil, err
	}
	return sg.state.View()
}

// Export implements [Node.Export].
func (sg *stateGuard) Export(ctx context.Context, prefix string, revision uint64, fn func(command.Record) error) error {
	if err := sg.stateError(); err != nil {
		return err
	}
	return sg.state.Export(ctx, prefix, revision, fn)
}

// Archive implements [Node.Archive].
func (sg *stateGuard) Archive(ctx context.Context, begin func(revision uint64) io.Writer) error {
	if err := sg.stateError(); err != nil {
		return err
	}
	return sg.state.Archive(ctx, begin)
}

// stateError is why this node's contents must not be read, nil when they may.
func (sg *stateGuard) stateError() error {
	if err := sg.fence.fencedOff(); errors.Is(err, command.ErrAhead) {
		return err
	}
	if at := sg.verifier.Diverged(); at != 0 {
		return command.ErrDiverged.With("from revision %d on", at)
	}
	return nil
}

// stateLock is a lock like sync.RWMutex. Who waits for it waits for a channel: in virtual
// time, a goroutine that waits for a mutex would have time stand still.
type stateLock struct{ shares *semaphore.Weighted }

// An Acquire whose context does not end cannot fail.
func (l stateLock) Lock() { _ = l.shares.Acquire(context.Background(), math.MaxInt64) }

func (l stateLock) Unlock() { l.shares.Release(math.MaxInt64) }

func (l stateLock) RLock() { _ = l.shares.Acquire(context.Background(), 1) }

func (l stateLock) RUnlock() { l.shares.Release(1) }

func newStateLock() stateLock { return stateLock{semaphore.NewWeighted(math.MaxInt64)} }

// stateReplaced reports that a state transfer has been installed, and returns the state's new index.
func (sg *stateGuard) stateReplaced() (index uint64) {
	index, _ = sg.state.Applied()
	sg.stateJumped(index)
	return index
}
