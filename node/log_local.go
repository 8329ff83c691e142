package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// entry identifies a log entry on all nodes.
type entry struct{ index, term uint64 }

// localLog keeps the Raft log consistent with the state while Raft is not running, and reports
// where both end.
type localLog struct {
	*core.Env
	state     core.SpaceState
	fsm       core.FSM
	logs      core.Logs
	logStore  raft.LogStore
	snapshots raft.SnapshotStore
}

// logEnds returns the log positions at which the state is known to end. These are the last entry
// that the state applied, and the last entry of the Raft snapshot. The two can differ, because Raft
// does not pass every kind of entry to the state machine.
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

// logEnd returns the last log entry that the state covers.
func (ll *localLog) logEnd() (entry, error) {
	ends, err := ll.logEnds()
	if err != nil {
		return entry{}, err
	}
	return slices.MaxFunc(ends, func(a, b entry) int { return cmp.Compare(a.index, b.index) }), nil
}

// lastHeldIndex returns the index of the last log entry that the state covers.
func (ll *localLog) lastHeldIndex() (uint64, error) {
	end, err := ll.logEnd()
	return end.index, err
}

// lastHeld returns the index and term of the last entry that this node has, either in its log or
// covered by its state.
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

// maxEarlierTerms limits the size of a fork, which is part of every handshake. A node whose log ends in
// an omitted term is fenced.
const maxEarlierTerms = 32

// earlierTerms returns command.Fork.EarlierTerms for a log that is known to be committed up to from.
func (ll *localLog) earlierTerms(from command.LogPosition, last entry) (ends []command.LogPosition) {
	if from.Term == 0 || from.Term == last.term { // an older version does not record from
		return nil
	}
	ends = append(ends, from)
	for index := from.Index + 1; index < last.index; index++ {
		switch term, ok := ll.logs.EntryTerm(index); {
		case !ok || term == last.term:
		case term == ends[len(ends)-1].Term:
			ends[len(ends)-1].Index = index
		default:
			ends = append(ends, command.LogPosition{Index: index, Term: term})
		}
	}
	return slices.Delete(ends, 1, 1+max(len(ends)-maxEarlierTerms, 0))
}

// dropStaleLog deletes the log if it ends before the state does, or if it has an entry of another
// term at the state's last index.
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
			// The log matches the state, starts after it, or is corrupt at an entry that is not
			// needed.
			return nil
		}
	}
	ll.Log.Debug("discarding the Raft log because the state is newer", "log-last", last, "state", end.index)
	return ll.logs.Reset()
}

// flushLimit is the timeout for flushing the state to disk.
const flushLimit = time.Minute

// dropLog flushes the state, so that all applied entries are durable, and then deletes the whole
// log.
func (ll *localLog) dropLog(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, flushLimit)
	defer cancel()
	if err := ll.state.Flush(ctx); err != nil {
		return fmt.Errorf("flush the state to disk: %w", err)
	}
	if err := ll.logs.Reset(); err != nil {
		return fmt.Errorf("discard the Raft log: %w", err)
	}
	return nil
}

// These constants limit the size of the batches that Replay applies.
const (
	replayEntries = 1024
	replayBytes   = 4 << 20
)

// applyLog applies the local log's entries up to the given index, bypassing Raft. It skips the
// entries that the state already covers.
func (ll *localLog) applyLog(to uint64) error {
	from, err := ll.lastHeldIndex()
	if err != nil {
		return err
	}
	return Replay(ll.logStore, ll.fsm, from, to)
}

// Replay applies to the state machine the log entries whose index satisfies after < index <= to.
// The caller must ensure that Raft applies no entries at the same time.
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

// committedTail is the request of MethodTail. It asks a member for its log, starting at index From.
type committedTail struct {
	From uint64 `json:"from"`
}

// tailPage is the response to a committedTail. It holds the first page of the requested entries.
type tailPage struct {
	// First and Last are the bounds of the member's log.
	First   uint64      `json:"first"`
	Last    uint64      `json:"last"`
	Entries []*raft.Log `json:"entries"`
}

const tailBytes = 1 << 20 // approximate size of a tailPage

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

// verifyTail reads the entries that the state does not cover, and returns an error if one is corrupt.
// hashicorp/raft reads them when it starts, and would panic.
func (ll *localLog) verifyTail() error {
	holds, err := ll.lastHeldIndex()
	if err != nil {
		return err
	}
	_, last, err := ll.logs.Bounds()
	for index := holds + 1; index <= last && err == nil; index++ {
		err = ll.logStore.GetLog(index, new(raft.Log))
	}
	return err
}
