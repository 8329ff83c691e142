package request

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

// NewSchemaGate returns the step of the feature, which only an external test file can import.
var NewSchemaGate func(core.State) Step

func runWithSchemas(t *testing.T, test func(*testing.T, *coretest.Node, *Layer)) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		l.Gate.Steps.Schemas = NewSchemaGate(n.Parts.State)
		test(t, n, l)
	})
}

// atMostFive sets a schema on the whole store.
var atMostFive = &command.SettingsChange{Changes: []command.SettingChange{
	{Name: new(command.Schema).SettingName(), Value: []byte(`{"Format":"int","JSONSchema":{"maximum":5}}`)},
}}

func txnOf(ops ...command.TxnOp) *command.Txn { return &command.Txn{Ops: ops} }

func storedValue(t *testing.T, n *coretest.Node, key string) string {
	rec, err := core.ReadRecord(n.Parts.State, key)
	coretest.Must(t, err)
	return string(rec.Value)
}

func TestSchemaGate_RejectsEveryKindOfInvalidWrite(t *testing.T) {
	runWithSchemas(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		id, bad := newSession(n, "n1"), command.KV{Key: "k", Value: []byte("6")}
		n.Apply(atMostFive)
		before := n.Store.Revision()
		for _, c := range []command.Command{
			&command.Put{Key: "k", Value: bad.Value},
			&command.Put{Key: "k", Value: bad.Value, Mode: command.PutCAS, TTL: time.Minute},
			&command.Put{Key: "k", Value: bad.Value, Mode: command.PutRelease, Session: id},
			acquire("k", id),
			&command.Lock{Key: "k", Value: bad.Value, Session: id, Wait: true},
			&command.Lock{Key: "k", Keep: true, Session: id},
			&command.PutMany{KVs: []command.KV{{Key: "a", Value: []byte("1")}, bad}},
			&command.RemoteCopy{Writes: []command.CopiedWrite{{KV: bad}}},
			txnOf(command.TxnOp{Verb: command.VerbIncr, Key: "k", Incr: command.NewIncrement(6, nil, nil)}),
		} {
			coretest.Is(t, propose(t.Context(), l, c), command.ErrSchemaViolation)
			coretest.Is(t, propose(t.Context(), l, once("o", c)), command.ErrSchemaViolation)
		}
		coretest.Equal(t, "the revision", n.Store.Revision(), before)
	})
}

func TestSchemaGate_LetsOlderKeysBeRenewedReleasedAndDeleted(t *testing.T) {
	runWithSchemas(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		connect(n, l)
		id, old := newSession(n, "n1"), []byte("old")
		first := once("o", &command.Put{Key: "k", Value: old})
		heartbeat := &command.Put{Key: "h", Value: old, TTL: time.Minute}
		keep := &command.Lock{Key: "k", Session: id, Keep: true}
		for _, c := range []command.Command{
			first, heartbeat, acquire("s/"+id, id), atMostFive,
			first, heartbeat, txnOf(command.TxnOp{Verb: command.VerbRenew, Key: "h"}),
			&command.Put{Key: "s/.lock", Value: []byte("{}"), Mode: command.PutCAS},
			keep, once("r", &command.Put{Key: "k", Mode: command.PutRelease, Session: id}),
			keep, &command.Unlock{Key: "k", Session: id},
			&command.Delete{Key: "h"}, &command.Put{Key: "folder/"},
		} {
			coretest.Must(t, propose(t.Context(), l, c))
		}
		coretest.Equal(t, "the value", storedValue(t, n, "k"), "old")
	})
}

func TestSchemaGate_BoundsConcurrentIncrements(t *testing.T) {
	runWithSchemas(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Apply(atMostFive)
		add := command.TxnOp{Verb: command.VerbIncr, Key: "k", Incr: command.NewIncrement(2, nil, nil)}
		coretest.Is(t, propose(t.Context(), l, txnOf(add, add, add)), errFalse)
		var all sync.WaitGroup
		for range 20 {
			all.Go(func() { _ = propose(t.Context(), l, txnOf(add)) })
		}
		all.Wait()
		coretest.Equal(t, "the counter", storedValue(t, n, "k"), "4")
	})
}

func TestSchemaGate_NeverAdmitsAgainstOutdatedSchemas(t *testing.T) {
	runWithSchemas(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		connect(n, l)
		put := &command.Put{Key: "k", Value: []byte("6")}
		w := groupcommit.Write{Command: put, Encoded: command.Append(nil, put)}
		l.Gate.Steps.Shares = &countingStep{first: func() { coretest.Must(t, propose(t.Context(), l, atMostFive)) }} // after the validation
		coretest.Is(t, propose(t.Context(), l, put), command.ErrSchemaViolation)

		term := n.Raft.CurrentTerm() + 1 // its first entry is never applied
		n.Raft.Set(raft.Leader, term, n.ID)
		l.Group.Lead(term)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		coretest.Is(t, coretest.Err(l.Gate.submit(ctx, w)), command.ErrNotLeader)
	})
}

func TestSchemaGate_DoesNotAllocateWithoutSchemas(t *testing.T) {
	runWithSchemas(t, func(t *testing.T, _ *coretest.Node, l *Layer) {
		w := groupcommit.Write{Command: &command.Put{Key: "k"}}
		l.Group.End() // the write then ends at group commit, which makes the count exact
		with := testing.AllocsPerRun(100, func() { _, _ = l.Gate.submit(t.Context(), w) })
		coretest.Equal(t, "allocations", with, testing.AllocsPerRun(100, func() { _, _ = l.Group.Submit(t.Context(), w) }))
	})
}
