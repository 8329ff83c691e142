package fsm

import (
	"encoding/binary"
	"slices"

	"github.com/holdfast-db/holdfast/command"
)

// collector collects the records that a transaction returns to its caller. These results are not
// part of the replicated state, unless they are stored under an idempotency key. So a node collects
// them only if a caller on that node waits for the result, and only within a memory budget.
type collector struct {
	// awaited reports whether a caller on this node waits for the write with the given ID. If it is
	// nil, every write is awaited.
	awaited func(command.ID) bool
	budget  int64 // bytes that the results of the current batch may still use

	// The remaining fields describe the current command.

	id       command.ID
	wanted   bool
	expected int
	full     bool // the budget ran out, so records is incomplete
	records  []command.Record
	// The stores field is true if the command's result is stored under an idempotency key. The
	// stored field then holds the records to store, with each value replaced by the index of the
	// operation that returned it.
	stores bool
	stored []command.Record
	// counts is set if the transaction has an increment, whose result is neither in the request nor
	// certain to be in history. Each value that is short enough to be a counter then follows its index.
	counts bool
}

// next resets the collector for the command with the given ID.
func (a *collector) next(id command.ID) { *a = collector{awaited: a.awaited, budget: a.budget, id: id} }

// begin must be called before the first record of a command is added. Its argument is the expected
// number of records.
func (a *collector) begin(expected int) {
	a.wanted, a.expected = a.awaited == nil || a.awaited(a.id), expected
}

// add collects a record that operation op returned, and reports whether more records are needed.
func (a *collector) add(op int, rec command.Record) (more bool) {
	if a.wanted && !a.full {
		a.budget -= rec.Cost()
		a.full = a.budget < 0
		if a.full {
			a.budget += rec.Cost()
			a.records = nil
		} else {
			a.records = append(slices.Grow(a.records, max(1, a.expected-len(a.records))), rec)
		}
	}
	if a.stores {
		// Test the length, because an empty value may be nil on one node and non-nil on another.
		if value := rec.Value; len(value) > 0 {
			rec.Value = binary.AppendUvarint(nil, uint64(op))
			if a.counts && len(value) <= command.MaxCounterSize {
				rec.Value = append(rec.Value, value...)
			}
		}
		a.stored = append(a.stored, rec)
	}
	return (a.wanted && !a.full) || a.stores
}

// result returns the result of a transaction that has succeeded.
func (a *collector) result() command.Result {
	res := command.Result{OK: true, Txn: &command.TxnResult{Records: a.records}}
	if a.full {
		// The leader admitted the transaction because its result seemed to fit. Since then the data
		// has grown, or other transactions in the batch have used the budget.
		res.Err = command.ErrNotAnswered
	}
	return res
}
