package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// stateMachine is the state machine as Raft drives it: it holds still while the state
// is exchanged, and waits for what is damaged to be mended.
type stateMachine struct {
	FSM
	node *Node
}

func (m stateMachine) Apply(l *raft.Log) any { return m.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch applies entries. Raft hands each over once, so when a record that a
// decision needs is damaged they wait here until the node has had it mended.
func (m stateMachine) ApplyBatch(l []*raft.Log) []any {
	if !m.node.raftLog.WaitDurable(l[len(l)-1].Index, nil) {
		return slices.Repeat([]any{error(command.ErrStopping)}, len(l))
	}
	if tracer := m.node.cfg.Tracer; tracer != nil {
		defer m.node.traces.applied(tracer, l[0].Index, l[len(l)-1].Index, time.Now())
	}
	defer m.node.awaitsMend.Store(false)
	backoff := retry.Backoff{Min: mendPause, Max: mendMaxPause}
	for {
		m.node.stateMu.RLock()
		responses := m.FSM.ApplyBatch(l)
		m.node.stateMu.RUnlock()
		if err, bad := responses[0].(error); !bad || !errors.Is(err, command.ErrDamaged) || m.node.Failure() != nil {
			return responses
		}
		if !m.node.awaitsMend.Swap(true) {
			m.node.notify()
		}
		if !backoff.Wait(m.node.ctx) {
			return responses
		}
	}
}

// How often entries that met damage are tried again.
const (
	mendPause    = 5 * time.Millisecond
	mendMaxPause = 200 * time.Millisecond
)

func (m stateMachine) Restore(r io.ReadCloser) error {
	m.node.stateMu.RLock()
	defer m.node.stateMu.RUnlock()
	err := m.FSM.Restore(r)
	index, _ := m.node.parts.State.Applied()
	m.node.stateJumped(index)
	if err == nil && m.node.cutsLog.Load() {
		// Raft drops its log, but goes on taking the last entry of it for its end, and
		// refuses all that follows the copy.
		m.node.Restart("a copy has taken the place of entries that were never committed")
	}
	return err
}

// snapshots is the snapshot store as Raft uses it: a snapshot says what the state
// holds, and must not say it of a state that is being exchanged.
type snapshots struct {
	raft.SnapshotStore
	node *Node
}

func (s snapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, cIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(v, index, term, c, cIndex, t)
	if err != nil {
		return nil, err
	}
	return snapshotSink{sink, s.node, index}, nil
}

type snapshotSink struct {
	raft.SnapshotSink
	node  *Node
	index uint64
}

// Write implements raft.SnapshotSink, for a snapshot that a leader sends. A request may come
// late, by a connection that the leader has given up and gone on without. Raft would take its
// log back to that, and drop entries that this node has acknowledged since. The transport tells
// the leader that all of it is here.
func (s snapshotSink) Write(b []byte) (int, error) {
	if committed := s.node.raft.CommitIndex(); s.index <= committed {
		return 0, fmt.Errorf("%w: the copy ends with entry %d, and %d is committed here", raft.ErrNothingNewToSnapshot, s.index, committed)
	}
	s.node.cutsLog.Store(s.node.raft.LastIndex() > s.index)
	return s.SnapshotSink.Write(b)
}

func (s snapshotSink) Close() error {
	s.node.stateMu.RLock()
	defer s.node.stateMu.RUnlock()
	return s.SnapshotSink.Close()
}

// lockState keeps Raft and readers away from the state until unlock is called.
func (n *Node) lockState() (unlock func()) {
	n.stateMu.Lock()
	return n.stateMu.Unlock
}

// shareState keeps callers of lockState out until unlock is called.
func (n *Node) shareState() (unlock func()) {
	n.stateMu.RLock()
	return n.stateMu.RUnlock
}

// awaitsRepair reports whether the state machine is waiting for a corrupt record to be repaired.
func (n *Node) awaitsRepair() bool { return n.awaitsMend.Load() }

// View opens the state as it is now. While it differs from the leader's it is
// not to be read: command.ErrDiverged.
func (n *Node) View() (command.View, error) {
	n.stateMu.RLock()
	defer n.stateMu.RUnlock()
	if err := n.contentsError(); err != nil {
		return nil, err
	}
	return n.parts.State.View()
}

// Export calls fn for every record under prefix exactly at revision; 0 is the newest.
func (n *Node) Export(ctx context.Context, prefix string, revision uint64, fn func(command.Record) error) error {
	if err := n.contentsError(); err != nil {
		return err
	}
	return n.parts.State.Export(ctx, prefix, revision, fn)
}

// Archive writes an archive of this node's state, at the revision it tells begin.
// Errors: command.ErrDiverged; those of the store's Archive.
func (n *Node) Archive(ctx context.Context, begin func(revision uint64) io.Writer) error {
	if err := n.contentsError(); err != nil {
		return err
	}
	return n.parts.State.Archive(ctx, begin)
}

// contentsError is why this node's contents must not be read, nil when they may.
func (n *Node) contentsError() error {
	if err := n.fencedOff(); errors.Is(err, command.ErrAhead) {
		return err
	}
	if at := n.Diverged(); at != 0 {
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
