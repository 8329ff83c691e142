package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// entry is what names an entry of the log in all copies of it.
type entry struct{ index, term uint64 }

// localLog keeps the Raft log consistent with the state while Raft is not running, and reports
// where both end.
type localLog struct {
	*env
	state interface {
		SpaceState
		StateReader
	}
	fsm       FSM
	logs      Logs
	logStore  raft.LogStore
	snapshots raft.SnapshotStore
}

// logEnds are the entries that the state is known to end with: the last one it saw, and that
// of the snapshot, which may be one it never saw.
func (ll *localLog) logEnds() ([]entry, error) {
	index, term := ll.state.Applied()
	all := []entry{{index, term}}
	snapshots, err := ll.snapshots.List()
	if err != nil {
		return nil, fmt.Errorf("read the state's index: %w", err)
	}
	for _, s := range snapshots {
		all = append(all, entry{s.Index, s.Term})
	}
	return all, nil
}

// HoldsEntry implements [Node.HoldsEntry].
func (ll *localLog) HoldsEntry(index, term uint64) bool {
	_, last, err := ll.logs.Bounds()
	if err != nil || index == 0 || last < index || !errors.Is(ll.logStore.GetLog(index, new(raft.Log)), raft.ErrLogNotFound) {
		return false
	}
	ends, err := ll.logEnds()
	return err == nil && slices.Contains(ends, entry{index, term})
}

// logEnd is the last entry that the state stands for.
func (ll *localLog) logEnd() (entry, error) {
	ends, err := ll.logEnds()
	if err != nil {
		return entry{}, err
	}
	return slices.MaxFunc(ends, func(a, b entry) int { return cmp.Compare(a.index, b.index) }), nil
}

// lastHeldIndex is the index of that entry.
func (ll *localLog) lastHeldIndex() (uint64, error) {
	end, err := ll.logEnd()
	return end.index, err
}

// lastHeld is the index and the term of the last entry that this node holds, in its
// log or in what its state stands for.
func (ll *localLog) lastHeld() (index, term uint64, err error) {
	end, err := ll.logEnd()
	if err != nil {
		return 0, 0, err
	}
	_, last, err := ll.logs.Bounds()
	if err != nil {
		return 0, 0, fmt.Errorf("read the log's bounds: %w", err)
	}
	if last <= end.index {
		return end.index, end.term, nil
	}
	var l raft.Log
	if err := ll.logStore.GetLog(last, &l); err != nil {
		return 0, 0, err
	}
	return last, l.Term, nil
}

// dropStaleLog drops a log that ends below the state, or has another entry where the
// state ends.
func (ll *localLog) dropStaleLog() error {
	end, err := ll.logEnd()
	if err != nil {
		return err
	}
	_, last, err := ll.logs.Bounds()
	if err != nil || last == 0 {
		return err
	}
	if last >= end.index {
		if term, there := ll.logs.EntryTerm(end.index); !there || term == end.term {
			return nil // it fits, begins behind that entry, or is damaged where nobody needs it
		}
	}
	ll.log.Info("dropping a log that the state has left behind", "log-last", last, "state", end.index)
	return ll.logs.Reset()
}

// flushLimit bounds a flush of the state.
const flushLimit = time.Minute

// dropLog drops the whole log, once what was applied of it is durable in the state.
func (ll *localLog) dropLog(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, flushLimit)
	defer cancel()
	if err := ll.state.Flush(ctx); err != nil {
		return fmt.Errorf("make the state durable: %w", err)
	}
	if err := ll.logs.Reset(); err != nil {
		return fmt.Errorf("drop the log: %w", err)
	}
	return nil
}

// How much of the log is applied in one step.
const (
	replayEntries = 1024
	replayBytes   = 4 << 20
)

// applyLog applies what the state lacks up to an index from the node's own log,
// around Raft.
func (ll *localLog) applyLog(to uint64) error {
	from, err := ll.lastHeldIndex()
	if err != nil {
		return err
	}
	return Replay(ll.logStore, ll.fsm, from, to)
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

// committedTail asks a member for its log from an entry on.
type committedTail struct {
	From uint64 `json:"from"`
}

// tailPage answers it, with the first entries.
type tailPage struct {
	// First and Last bound the member's log.
	First   uint64      `json:"first"`
	Last    uint64      `json:"last"`
	Entries []*raft.Log `json:"entries"`
}

const tailBytes = 1 << 20 // of one page

func (ll *localLog) answerTail(t committedTail) (page tailPage, err error) {
	if page.First, page.Last, err = ll.logs.Bounds(); err != nil || t.From < page.First {
		return page, err
	}
	size := 0
	for i := t.From; i <= page.Last && size < tailBytes; i++ {
		l := new(raft.Log)
		if err := ll.logStore.GetLog(i, l); err != nil {
			return page, err
		}
		page.Entries = append(page.Entries, l)
		size += len(l.Data)
	}
	return page, nil
}
