package fsm

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/logentry"
	"github.com/holdfast-db/holdfast/store"
)

// FSM applies committed entries to a store. It implements raft.BatchingFSM.
//
// Raft calls Apply, ApplyBatch, Snapshot and Restore from one goroutine. Term may be called from
// any goroutine.
type FSM struct {
	state *store.State
	// fail is called once, with the first error of the store.
	fail func(error)
	// failed is that error. Once it is set, nothing more is applied. The state stays at the last
	// entry that was applied completely, and can still be read.
	failed  error
	term    atomic.Uint64
	records collector
	observer
}

// New returns a state machine that applies entries to state. fail is called once, with the first
// error of the store, on the goroutine that applies entries, and must not block. The node is then
// expected to leave the cluster, because its state can no longer follow the log.
func New(state *store.State, fail func(error)) *FSM {
	return &FSM{state: state, fail: fail}
}

// Term returns the Raft term of the last Term command that was applied since the process started,
// or 0 if there was none. A leader whose current term equals it has applied everything that earlier
// leaders committed.
func (f *FSM) Term() uint64 { return f.term.Load() }

// Apply applies one entry; see ApplyBatch.
func (f *FSM) Apply(l *raft.Log) any { return f.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch applies committed entries and atomically makes them visible to readers. It returns one
// response per entry:
//
//   - A []command.Result with one result per command.
//   - nil for a configuration entry, or for an entry that the state already includes. After a
//     restart, Raft replays entries that may already have been applied.
//   - An error if the store failed.
//
// When ApplyBatch returns, the batch is visible. It is durable in the log but not necessarily in
// the state file, so it is applied again after a crash.
//
// If an entry was proposed for a different term than it was committed in, none of its commands are
// applied. Their results are command.ErrNotLeader on every node.
//
// If a command needs a record that is corrupt, every response is command.ErrCorrupt and nothing is
// applied, except the entries up to and including a restore. The caller must have the record
// repaired, and then pass the same entries again before any others.
//
// ApplyBatch panics on an entry that it cannot decode, because a replica that skipped the entry
// would diverge from the others.
func (f *FSM) ApplyBatch(logs []*raft.Log) []any {
	responses := make([]any, len(logs))
	err := f.failed
	if err == nil {
		err = f.apply(logs, responses)
		if err != nil && (!errors.Is(err, command.ErrCorrupt) || f.state.Err() != nil) {
			f.failed = err
			f.fail(err)
		}
	}
	if err != nil {
		for i := range responses {
			responses[i] = err
		}
	}
	return responses
}

func (f *FSM) apply(logs []*raft.Log, responses []any) error {
	b := f.state.Begin()
	defer func() { b.Discard() }()
	defer f.discard()

	term := f.term.Load()
	stamp, _ := f.state.Stamp()
	f.records.budget = command.MaxAnswer
	defer f.records.next(command.ID{}) // drop the collected records

	for i, l := range logs {
		if l.Index <= b.Applied() {
			f.enqueue(l, nil, nil)
			continue
		}

		switch l.Type {
		case raft.LogConfiguration:
			b.Configuration(l.Index, l.Term, raft.DecodeConfiguration(l.Data))
		case raft.LogCommand:
			if err := logentry.CheckSeal(l.Data, l.Extensions); err != nil {
				return fmt.Errorf("apply entry %d: %w", l.Index, err)
			}
			entry, err := logentry.DecodeEntry(l.Data)
			if err != nil {
				panic(fmt.Sprintf("fsm: entry %d of term %d: %v", l.Index, l.Term, err))
			}

			// Cluster time must never go back, but a new leader may stamp its first entries before
			// it has applied the last entry of its predecessor. The clock of another term may be ahead, so
			// a rejected entry's stamp counts only in old entries.
			rejected := entry.Term != 0 && entry.Term != l.Term
			if !rejected || !b.HasUsedProtocol(command.ProtocolFleets) {
				stamp = max(stamp, entry.Stamp)
			}

			b.Entry(l.Index, l.Term, stamp, entry.Wall)
			results := make([]command.Result, len(entry.Commands))
			responses[i] = results
			f.enqueue(l, &entry, results)
			if rejected {
				rejectAll(results)
				continue
			}

			b.Prefetch(entry.Commands)
			restores := false
			for k, c := range entry.Commands {
				switch c.(type) {
				case *command.Term:
					term = l.Term
				case *command.Restore:
					restores = true
				}
				f.records.next(entry.IDs[k])
				b.By(entry.Author(k))
				if results[k], err = applyAndStep(b, c, &f.records); err != nil {
					return fmt.Errorf("apply entry %d: %w", l.Index, err)
				}
			}

			if !restores {
				continue
			}
			switch replaced, err := restore(b, entry.Commands, results); {
			case err != nil:
				return fmt.Errorf("apply entry %d: %w", l.Index, err)
			case replaced:
				f.published(term)
				b = f.state.Begin()
			}
		}
	}

	if err := b.Publish(); err != nil {
		return fmt.Errorf("publish state: %w", err)
	}
	f.published(term)
	return nil
}

// published is called when all entries so far have become visible.
func (f *FSM) published(term uint64) {
	f.term.Store(term)
	f.notify()
}

// Snapshot returns immediately, because the state file itself is the Raft snapshot. The snapshot
// store flushes the file up to the required index when Raft closes the snapshot.
func (f *FSM) Snapshot() (raft.FSMSnapshot, error) {
	if f.failed != nil {
		return nil, f.failed
	}
	return snapshot{}, nil
}

type snapshot struct{}

func (snapshot) Persist(raft.SnapshotSink) error { return nil }
func (snapshot) Release()                        {}

// Restore replaces the state with the one that a full state transfer has already staged. r contains
// only a descriptor, because the data arrived over the store's own stream. On success the new state
// is durable and visible. On error the old state is unchanged.
func (f *FSM) Restore(r io.ReadCloser) error {
	if _, err := io.Copy(io.Discard, r); err != nil {
		return fmt.Errorf("read snapshot descriptor: %w", err)
	}
	return f.state.InstallTransfer(false)
}
