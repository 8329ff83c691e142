package fsm

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

// The second replica gets each transaction with one more operation, which has no effect but requires a draft.
func TestSetAll_EqualsADraft(t *testing.T) {
	direct, directState := newFSM(t)
	drafted, draftedState := newFSM(t)
	rng := rand.New(rand.NewPCG(seed.Value(), 2))
	key := func() string { return fmt.Sprint("k/", rng.IntN(8)) }
	value := func() []byte { return bytes.Repeat([]byte("v"), 40*rng.IntN(3)) }
	for i := uint64(1); i <= 3000; i++ {
		other := []command.Command{
			&command.SessionCreate{Session: command.Session{ID: "s"}},
			&command.Put{Key: key(), Value: value(), Mode: command.PutAcquire, Session: "s"},
			&command.Put{Key: key(), Value: value(), Mode: command.PutRelease, Session: "s"},
			&command.Put{Key: key(), Value: value(), TTL: time.Hour},
			&command.Delete{Key: key()},
			&command.QuotaSet{Prefix: "k/", Limits: command.QuotaLimits{MaxBytes: 200 + 400*rng.Uint64N(3)}},
		}[rng.IntN(6)]
		if i == 1500 {
			other = &command.SetSessionDeadlines{} // raises the command level
		}
		var ops []command.TxnOp
		for range 1 + rng.IntN(4) {
			ops = append(ops, command.TxnOp{Verb: command.VerbSet, Key: key(), Value: value(), Flags: rng.Uint64N(2)})
		}
		run := func(f *FSM, ops []command.TxnOp) []command.Result {
			var c command.Command = &command.Txn{Ops: ops}
			if i%3 == 0 {
				c = &command.Once{Key: fmt.Sprint(i), Retention: time.Hour, Limit: 1 << 30, Command: c}
			}
			f.Awaited(func(command.ID) bool { return i%5 != 0 })
			return apply(t, f, entry(i, command.Stamp(i), other, c))
		}
		got, want := run(direct, ops), run(drafted, append(ops, command.TxnOp{Verb: command.VerbCheckNotExists, Key: "none"}))
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("entry %d: got %+v, want %+v", i, got[1].Txn, want[1].Txn)
		}
		if directState.Head() != draftedState.Head() {
			t.Fatalf("entry %d: the replicas differ after %+v", i, ops)
		}
		if rng.IntN(20) == 0 {
			if err := directState.Flush(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
}
