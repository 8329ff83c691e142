package fsm

import (
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func TestTxn_HandlesEveryVerb(t *testing.T) {
	for v := command.Verb(1); v != 0; v++ {
		op := command.TxnOp{Verb: v, Key: "k", Session: "s"}
		if v == command.VerbIncr {
			op.Incr = &command.Increment{Delta: 1, Max: 9}
		}
		if command.Validate(txnOf(op)) != nil && v > command.VerbCheckTree {
			continue // no such verb
		}
		t.Run(v.String(), func(t *testing.T) {
			// The verb must succeed for a missing key or for a locked one. The state machine stops at a verb without a rule.
			succeeded := false
			for _, exists := range []bool{false, true} {
				m := newMachine(t)
				m.must(&command.SessionCreate{Session: command.Session{ID: "s"}})
				if exists {
					lock := command.TxnOp{Verb: command.VerbLock, Key: "k", Session: "s", Value: []byte("1"), TTL: time.Minute}
					op.Index = m.must(txnOf(lock)).Revision
				}
				res := m.do(txnOf(op))
				succeeded = succeeded || (res.Err == nil && len(res.Txn.Errors) == 0)
			}
			if !succeeded {
				t.Error("it fails for both keys")
			}
		})
	}
}
