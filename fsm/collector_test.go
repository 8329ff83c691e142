package fsm

import (
	"errors"
	"fmt"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// large returns entries that fill a prefix, and a transaction that writes one key and reads that
// prefix so often that its result exceeds command.MaxAnswer.
func large() (folder []*raft.Log, reads *command.Txn) {
	for i := range 8 {
		many := &command.PutMany{}
		for k := range 64 {
			many.KVs = append(many.KVs, command.KV{Key: fmt.Sprintf("big/%02d/%02d", i, k), Value: make([]byte, 8<<10)})
		}
		folder = append(folder, entry(uint64(i+1), 0, many))
	}
	reads = &command.Txn{}
	for range 127 {
		reads.Ops = append(reads.Ops, command.TxnOp{Verb: command.VerbGetTree, Key: "big/"})
	}
	reads.Ops = append(reads.Ops, command.TxnOp{Verb: command.VerbSet, Key: "mark"})
	return folder, reads
}

// A transaction must make the same changes whether or not a caller waits for its records, and
// whether or not they fit in the budget.
func TestTxn_CollectsRecordsOnlyIfAwaited(t *testing.T) {
	long.Skip(t)
	folder, reads := large()
	small := txnOf(command.TxnOp{Verb: command.VerbGetTree, Key: "big/01/"}, command.TxnOp{Verb: command.VerbSet, Key: "small"})
	index := uint64(len(folder))
	logs := append(folder, entry(index+1, 0, small), entry(index+2, 0, onceOf("small", small)), entry(index+3, 0, reads), entry(index+4, 0, onceOf("large", reads)), entry(index+5, 0, onceOf("small", small)))
	states := map[bool]any{}
	for _, waits := range []bool{true, false} {
		f, s := newFSM(t)
		f.Awaited(func(command.ID) bool { return waits })
		for i, l := range logs {
			res := apply(t, f, l)[0]
			records, over := 0, waits && (i == int(index)+2 || i == int(index)+3)
			if waits && !over && i >= int(index) {
				records = 65
			}
			if (res.Txn != nil && len(res.Txn.Records) != records) || errors.Is(res.Err, command.ErrNotAnswered) != over || !res.OK {
				t.Errorf("waits %v, entry %d: %v %v, %d records, want %d", waits, i, res.OK, res.Err, len(res.Txn.Records), records)
			}
		}
		if _, ok := get(t, s, "mark"); !ok {
			t.Errorf("waits %v: the transaction was not carried out", waits)
		}
		states[waits] = s.Head()
	}
	if states[true] != states[false] {
		t.Errorf("who waits has\n%+v, others\n%+v", states[true], states[false])
	}
}
