package request

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/fair"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

// treeState is a state in which every prefix has the size that its view reports.
type treeState struct {
	core.State
	view    treeView
	flushed int
}

func (s *treeState) View() (command.View, error) { return s.view, nil }
func (s *treeState) HasUsedProtocol(uint32) bool { return true }
func (s *treeState) Flush(context.Context) error { s.flushed++; return nil }

type treeView struct {
	command.View
	keys, bytes uint64
}

func (treeView) Close() {}
func (s treeView) TreeSize(string) (keys, bytes uint64, err error) {
	return s.keys, s.bytes, nil
}

// oneResult is the future of a successfully applied entry with one command.
type oneResult struct{ raft.ApplyFuture }

func (oneResult) Error() error  { return nil }
func (oneResult) Index() uint64 { return 1 }
func (oneResult) Response() any { return []command.Result{{OK: true}} }

func applied([]byte) raft.ApplyFuture { return oneResult{} }

// The leader admits writes that delete or read large prefixes one at a time, and rejects those
// whose response would be too large. All other writes pass.
func TestWriteGate_AdmitsLargeWritesOneAtATime(t *testing.T) {
	tree := command.TxnOp{Verb: command.VerbGetTree, Key: "t/"}
	reads := &command.Txn{Ops: []command.TxnOp{tree, {Verb: command.VerbSet, Key: "k"}}}
	often := &command.Txn{Ops: []command.TxnOp{tree, tree, tree}}
	for name, row := range map[string]struct {
		c           command.Command
		keys, bytes uint64
		flushed     int
		alone, busy error // expected errors when alone, and during another large write
	}{
		"a put":                   {c: &command.Put{Key: "k"}, keys: 1e6},
		"a small delete":          {c: &command.DeleteTree{Prefix: "t/"}, keys: 1000},
		"a large delete":          {c: &command.DeleteTree{Prefix: "t/"}, keys: 2000, busy: command.ErrBusy},
		"a huge delete":           {c: &command.Once{Key: "o", Command: &command.DeleteTree{Prefix: "t/"}}, keys: 200_000, flushed: 1, busy: command.ErrBusy},
		"a small answer":          {c: reads, keys: 10, bytes: 1000},
		"a large answer":          {c: reads, keys: 10, bytes: 50 << 20, busy: command.ErrBusy},
		"too large an answer":     {c: often, keys: 10, bytes: 50 << 20, alone: command.ErrAnswerTooLarge, busy: command.ErrAnswerTooLarge},
		"too many keys to answer": {c: reads, keys: 2 << 20, alone: command.ErrAnswerTooLarge, busy: command.ErrAnswerTooLarge},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &treeState{view: treeView{keys: row.keys, bytes: row.bytes}}
			gate := WriteGate{tracer: &WriteTracer{Env: coretest.Env(core.Config{})}, state: s, disk: roomyDisk{}, heavy: fair.NewSemaphore(1, 0)}
			gate.group = groupcommit.New(groupcommit.Config{Apply: applied, MaxInFlight: 1, Stamp: func() (command.Stamp, time.Time) { return 7, time.Unix(9, 0) }})
			gate.group.Lead(1)
			ask := func() error {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				var described groupcommit.Write
				describe(&described, row.c)
				_, err := gate.submit(ctx, groupcommit.Write{Encoded: command.Append(nil, row.c), Trees: described.Trees})
				return err
			}
			if err := ask(); !errors.Is(err, row.alone) || s.flushed != row.flushed {
				t.Errorf("%s: %v, %d flushes", name, err, s.flushed)
			}
			_ = gate.heavy.Acquire(t.Context(), fair.User{}, 1)
			if err := ask(); !errors.Is(err, row.busy) {
				t.Errorf("%s beside another: %v", name, err)
			}
		})
	}
}

// atProtocol is the state of a cluster whose oldest member has the given protocol version.
type atProtocol struct {
	core.State
	protocol uint32
}

func (s atProtocol) Protocol() uint32 { return s.protocol }

func TestWriteGate_RejectsACommandThatAMemberCannotDecode(t *testing.T) {
	gate := WriteGate{Env: coretest.Env(core.Config{}), state: atProtocol{protocol: command.MinProtocol}, disk: roomyDisk{}}
	for protocol, want := range map[uint32]error{0: nil, command.MinProtocol: nil, command.MinProtocol + 1: command.ErrCommandLevel} {
		if err := gate.AdmitWrite(groupcommit.Write{Protocol: protocol}); !errors.Is(err, want) {
			t.Errorf("a command of protocol version %d: %v, want %v", protocol, err, want)
		}
	}
}

// roomyDisk is a healthy disk without a reserve, which admits every write.
type roomyDisk struct{}

func (roomyDisk) Disk() nodestatus.Disk { return nodestatus.Disk{State: command.DiskOK} }

func (roomyDisk) CheckWrite(groupcommit.Write) error { return nil }

func (roomyDisk) QuorumFree(d nodestatus.Disk) uint64 { return d.Free }

func (roomyDisk) UsableFree() uint64 { return 0 }
