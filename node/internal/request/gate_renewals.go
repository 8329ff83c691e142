package request

import (
	"errors"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/renewal"
)

// ExpiryPause is the minimum time between two commands that expire keys, unless keys are waiting. Keys that expire
// within this time share a command.
const ExpiryPause = 50 * time.Millisecond

// exemptIfFull reports whether a write that has failed with err may try again with an exemption, which it then
// grants. If the store or the disks are full, a write that only renews keys or releases locks is still admitted.
// Otherwise the keys of live clients would expire, and locks would stay taken. Like a delete, such a write takes
// space only until history is compacted.
func (a *admission) exemptIfFull(err error) bool {
	w := &a.w
	if w.Adds && command.ClassNoSpace.Has(err) {
		if space, ok := renewal.Space(a.state, w.Command); ok {
			w.Grows, w.Adds, w.Deletes, w.Space = false, false, true, w.Space+space
			return true
		}
	}
	if w.Grows && errors.Is(err, command.ErrDataFull) && a.rewritesExpiringKeys(w.Command) {
		w.Grows = false
		return true
	}
	return false
}

// rewritesExpiringKeys reports whether c only replaces the values of keys with a TTL and enlarges none,
// like a heartbeat that holds a timestamp. Such a write needs disk space, but does not add to the data size.
func (wg *WriteGate) rewritesExpiringKeys(c command.Command) bool {
	return renewal.EveryPut(wg.state, c, func(op *command.TxnOp, rec *command.Record) bool {
		return rec.TTL != 0 && op.TTL != 0 && op.Verb != command.VerbIncr && len(op.Value) <= len(rec.Value)
	})
}
