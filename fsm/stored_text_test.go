package fsm

import (
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// The result of a write with an idempotency key is stored in the replicated state, including its
// error detail and its transaction errors. If a release reworded one of these texts, its replicas
// would diverge from those of other releases during a rolling upgrade. So this test must not be
// updated to follow a change.
func TestStoredText_SessionErrors(t *testing.T) {
	m := newMachine(t)
	m.must(session("old", time.Minute, command.BehaviorRelease))
	m.must(session("new", 0, command.BehaviorRelease))
	m.must(acquireOf("delayed", "old", ""))
	m.must(&command.SessionDestroy{ID: "old"})

	res := m.do(onceOf("put", acquireOf("k", "none", "")))
	if got, want := string(command.EncodeError(res.Err)), `{"code":"invalid_session","detail":"\"none\""}`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}

	res = m.do(onceOf("txn", txnOf(
		command.TxnOp{Verb: command.VerbLock, Key: "k"},
		command.TxnOp{Verb: command.VerbLock, Key: "k", Session: "none"},
		command.TxnOp{Verb: command.VerbLock, Key: "delayed", Session: "new"},
	)))
	want := []command.TxnError{
		{Op: 0, What: "missing session"},
		{Op: 1, What: `invalid session "none"`},
		{Op: 2, What: `failed to lock key "delayed" due to lock delay`},
	}
	if !slices.Equal(res.Txn.Errors, want) {
		t.Errorf("got %+v, want %+v", res.Txn.Errors, want)
	}
}
