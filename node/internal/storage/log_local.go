package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// Entry identifies a log entry on all nodes.
type Entry struct{ Index, Term uint64 }

// LocalLog keeps the Raft log consistent with the state while Raft is not running, and reports
// where both end.
type LocalLog struct {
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
func (ll *LocalLog) logEnds() ([]Entry, error) {
	index, term := ll.state.Applied()
	all := []Entry{{index, term}}
	snapshots, err := ll.snapshots.List()
	if err != nil {
		return nil, fmt.Errorf("read the state's index: %w", err)
	}
	for _, s := range snapshots {
		all = append(all, Entry{s.Index, s.Term})
	}
	return all, nil
}

// HoldsEntry reports whether the local state is known to end with the entry that has the given
// index and term, and the Raft log starts after that entry. The node can then accept the following
// entries without leaving a gap.
//
// HoldsEntry returns false if the log still has an entry at that index. If the log's entry has a
// different term, earlier entries may conflict too, so Raft must replace the log from the first
// conflict.
func (ll *LocalLog) HoldsEntry(index, term uint64) bool {
	_, last, err := ll.logs.Bounds()
	if err != nil || index == 0 || last < index || !errors.Is(ll.logStore.GetLog(index, new(raft.Log)), raft.ErrLogNotFound) {
		return false
	}
	ends, err := ll.logEnds()
	return err == nil && slices.Contains(ends, Entry{index, term})
}

// LogEnd returns the last log entry that the state covers.
func (ll *LocalLog) LogEnd() (Entry, error) {
	ends, err := ll.logEnds()
	if err != nil {
		return Entry{}, err
	}
	return slices.MaxFunc(ends, func(a, b Entry) int { return cmp.Compare(a.Index, b.Index) }), nil
}

// LastHeldIndex returns the index of the last log entry that the state covers.
func (ll *LocalLog) LastHeldIndex() (uint64, error) {
	end, err := ll.LogEnd()
	return end.Index, err
}

// LastHeld returns the index and term of the last entry that this node has, either in its log or
// covered by its state.
func (ll *LocalLog) LastHeld() (index, term uint64, err error) {
	end, err := ll.LogEnd()
	if err != nil {
		return 0, 0, err
	}
	_, last, err := ll.logs.Bounds()
	if err != nil {
		return 0, 0, fmt.Errorf("read the log's bounds: %w", err)
	}
	if last <= end.Index {
		return end.Index, end.Term, nil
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

// EarlierTerms returns epochs.Fork.EarlierTerms for a log that is known to be committed up to from.
func (ll *LocalLog) EarlierTerms(from epochs.LogPosition, last Entry) (ends []epochs.LogPosition) {
	if from.Term == 0 || from.Term == last.Term { // an older version does not record from
		return nil
	}
	ends = append(ends, from)
	for index := from.Index + 1; index < last.Index; index++ {
		switch term, ok := ll.logs.EntryTerm(index); {
		case !ok || term == last.Term:
		case term == ends[len(ends)-1].Term:
			ends[len(ends)-1].Index = index
		default:
			ends = append(ends, epochs.LogPosition{Index: index, Term: term})
		}
	}
	return slices.Delete(ends, 1, 1+max(len(ends)-maxEarlierTerms, 0))
}

// DropStaleLog deletes the log if it ends before the state does, or if it has an entry of another
// term at the state's last index.
func (ll *LocalLog) DropStaleLog() error {
	end, err := ll.LogEnd()
	if err != nil {
		return err
	}
	_, last, err := ll.logs.Bounds()
	if err != nil || last == 0 {
		return err
	}
	if last >= end.Index {
		if term, there := ll.logs.EntryTerm(end.Index); !there || term == end.Term {
			// The log matches the state, starts after it, or is corrupt at an entry that is not
			// needed.
			return nil
		}
	}
	ll.Log.Debug("discarding the Raft log because the state is newer", "log-last", last, "state", end.Index)
	return ll.logs.Reset()
}

// FlushLimit is the timeout for flushing the state to disk.
const FlushLimit = time.Minute

// DropLog flushes the state, so that all applied entries are durable, and then deletes the whole
// log.
func (ll *LocalLog) DropLog(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, FlushLimit)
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

// ApplyLog applies the local log's entries up to the given index, bypassing Raft. It skips the
// entries that the state already covers.
func (ll *LocalLog) ApplyLog(to uint64) error {
	from, err := ll.LastHeldIndex()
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

// CommittedTail is the request of MethodTail. It asks a member for its log, starting at index From.
type CommittedTail struct {
	From uint64 `json:"from"`
}

// TailPage is the response to a CommittedTail. It holds the first page of the requested entries.
type TailPage struct {
	// First and Last are the bounds of the member's log.
	First   uint64      `json:"first"`
	Last    uint64      `json:"last"`
	Entries []*raft.Log `json:"entries"`
}

const tailBytes = 1 << 20 // approximate size of a TailPage

// AnswerTail serves MethodTail. The page has no entries if the log no longer has the first one.
func (ll *LocalLog) AnswerTail(t CommittedTail) (page TailPage, err error) {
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

// VerifyTail reads the entries that the state does not cover, and returns an error if one is corrupt.
// hashicorp/raft reads them when it starts, and would panic.
func (ll *LocalLog) VerifyTail() error {
	holds, err := ll.LastHeldIndex()
	if err != nil {
		return err
	}
	_, last, err := ll.logs.Bounds()
	for index := holds + 1; index <= last && err == nil; index++ {
		err = ll.logStore.GetLog(index, new(raft.Log))
	}
	return err
}
