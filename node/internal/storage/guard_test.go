package storage

import (
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

// corruptFSM fails to apply entries until it is repaired.
type corruptFSM struct {
	core.FSM
	repaired atomic.Bool
}

func (f *corruptFSM) ApplyBatch([]*raft.Log) []any {
	if !f.repaired.Load() {
		return []any{command.ErrCorrupt}
	}
	return []any{nil}
}

func TestStateGuard_RepeatsAnEntryUntilItsRecordIsRepaired(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		machine := &corruptFSM{}
		done := coretest.Go(func() error {
			err, _ := l.Guard.WrapFSM(machine).Apply(&raft.Log{Index: 1}).(error)
			return err
		})
		coretest.Equal(t, "repair awaited", n.Facts.RepairAwaited.Load(), true)
		unlock := l.Guard.LockState() // the waiting entry must not keep the repair out
		machine.repaired.Store(true)
		synctest.Sleep(time.Second)
		coretest.Equal(t, "entries applied during the repair", len(done), 0)
		unlock()
		coretest.Must(t, <-done)
		coretest.Equal(t, "repair still awaited", n.Facts.RepairAwaited.Load(), false)
	})
}

// receiveSnapshot does what Raft does with a snapshot from the leader.
func receiveSnapshot(l *Layer, index, term uint64) error {
	sink, _ := l.Guard.WrapSnapshots(raft.NewDiscardSnapshotStore()).Create(1, index, term, raft.Configuration{}, 0, nil)
	if _, err := sink.Write(nil); err != nil {
		return err
	}
	return l.Guard.WrapFSM(restorableFSM{}).Restore(nil)
}

type restorableFSM struct{ core.FSM }

func (restorableFSM) Restore(io.ReadCloser) error { return nil }

func TestStateGuard_RejectsASnapshotThatArrivesLate(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		jumps := 0
		n.Callbacks.StateJumped = func(uint64) { jumps++ }
		coretest.Is(t, receiveSnapshot(l, n.Raft.CommitIndex(), 1), raft.ErrNothingNewToSnapshot)
		coretest.Must(t, receiveSnapshot(l, n.Raft.CommitIndex()+1, 1))
		coretest.Equal(t, "jumps", jumps, 1)
	})
}

func TestStateGuard_RestartsOnlyIfASnapshotCutsTheLog(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Raft.Uncommitted.Set(2)
		last := n.Raft.LastIndex()
		for end, restarts := range map[Entry]int{{last, 1}: 0, {last + 1, 2}: 0, {last, 2}: 1, {last - 1, 1}: 1} {
			coretest.Must(t, receiveSnapshot(l, end.Index, end.Term))
			coretest.Equal(t, fmt.Sprint("restarts after ", end), len(n.Fatal()), restarts)
			if restarts > 0 {
				<-n.Fatal()
			}
		}
	})
}
