package fsm

import (
	"encoding/binary"

	"github.com/holdfast-db/holdfast/command"
)

// collector gathers what a transaction gives. It is not state, but for what is kept with an
// idempotency key. So each node gathers only what somebody there waits for, and no more
// than there is room for.
type collector struct {
	// awaited says whether somebody on this node waits for the write of an ID; nil means
	// that somebody always does.
	awaited func(command.ID) bool
	budget  int64 // bytes that the results of the current batch may still use

	// The remaining fields describe the current command.

	id      command.ID
	wanted  bool
	full    bool // the budget ran out, so records is incomplete
	records []command.Record
	// stores: the records are kept in the state, each with the number of the operation
	// that gave it in the place of its value.
	stores bool
	stored []command.Record
}

// next resets the collector for the command with the given ID.
func (a *collector) next(id command.ID) { *a = collector{awaited: a.awaited, budget: a.budget, id: id} }

// begin must be called before the first record of a command is added.
func (a *collector) begin() { a.wanted = a.awaited == nil || a.awaited(a.id) }

// add takes a record that an operation gives, and reports whether it wants more.
func (a *collector) add(op int, rec command.Record) (more bool) {
	if a.wanted && !a.full {
		a.budget -= rec.Cost()
		if a.full = a.budget < 0; a.full {
			a.budget += rec.Cost()
			a.records = nil
		} else {
			a.records = append(a.records, rec)
		}
	}
	if a.stores {
		if len(rec.Value) > 0 { // an empty value may be nil on one node and non-nil on another
			rec.Value = binary.AppendUvarint(nil, uint64(op))
		}
		a.stored = append(a.stored, rec)
	}
	return a.wanted && !a.full || a.stores
}
