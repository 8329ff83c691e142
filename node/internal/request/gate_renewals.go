package request

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/groupcommit"
)

// ExpirySpace is the approximate disk space for the three deletes of an expired key, without the
// key itself.
const ExpirySpace = 512

// ExpiryPause is the minimum time between two commands that expire keys, unless keys are waiting. Keys that expire
// within this time share a command.
const ExpiryPause = 50 * time.Millisecond

// submitEvenIfFull commits a write; see submitByCost. If the store or the disks are full, it still admits a write
// that only renews keys or releases locks. Otherwise the keys of live clients would expire, and locks
// would stay taken. Like a delete, such a write takes space only until history is compacted.
func (wg *WriteGate) submitEvenIfFull(ctx context.Context, w groupcommit.Write) (command.Result, error) {
	res, err := wg.submitByCost(ctx, w)
	if w.Adds && command.ClassNoSpace.Has(err) {
		if space, ok := wg.spaceToRenew(w.Command); ok {
			w.Grows, w.Adds, w.Deletes, w.Space = false, false, true, w.Space+space
			return wg.submitByCost(ctx, w)
		}
	}
	if errors.Is(err, command.ErrDataFull) && wg.rewritesExpiringKeys(w.Command) {
		w.Grows = false
		return wg.submitByCost(ctx, w)
	}
	return res, err
}

// rewritesExpiringKeys reports whether c only replaces the values of keys with a TTL and enlarges none,
// like a heartbeat that holds a timestamp. Such a write needs disk space, but does not add to the data size.
func (wg *WriteGate) rewritesExpiringKeys(c command.Command) bool {
	return wg.everyPut(c, func(op *command.TxnOp, rec *command.Record) bool {
		return rec.TTL != 0 && op.TTL != 0 && op.Verb != command.VerbIncr && len(op.Value) <= len(rec.Value)
	})
}

// spaceToRenew returns the disk space that c takes in history, or false unless c renews keys or releases
// locks without adding data.
func (wg *WriteGate) spaceToRenew(c command.Command) (space uint64, ok bool) {
	ok = wg.everyPut(c, func(op *command.TxnOp, rec *command.Record) bool {
		if space += ExpirySpace; op.Verb == command.VerbUnlock || changesTTL(op, rec) {
			space += uint64(len(rec.Value)) // the record is written again
		}
		return renewsOrReleases(op, rec)
	})
	return space, ok
}

// changesTTL reports whether op gives the key of rec another TTL.
func changesTTL(op *command.TxnOp, rec *command.Record) bool { return op.TTL != 0 && op.TTL != rec.TTL }

// everyPut reports whether c stores or renews any key, and accept returns true for each such operation.
// accept also gets the key's current record, which is empty if the key does not exist.
func (wg *WriteGate) everyPut(c command.Command, accept func(*command.TxnOp, *command.Record) bool) (ok bool) {
	view, err := wg.state.View()
	if err != nil {
		return false
	}
	defer view.Close()
	for op := range command.Ops(c) {
		if !op.Verb.TakesTTL() {
			continue
		}
		rec, err := view.Get(op.Key)
		if err != nil && !errors.Is(err, command.ErrKeyNotFound) || !accept(&op, &rec) {
			return false
		}
		ok = true
	}
	return ok
}

// renewsOrReleases reports whether op renews or releases the key of rec, and does not enlarge it.
func renewsOrReleases(op *command.TxnOp, rec *command.Record) bool {
	switch op.Verb {
	case command.VerbRenew:
		return true
	case command.VerbUnlock:
		return len(op.Value) <= len(rec.Value)
	case command.VerbSet, command.VerbCAS, command.VerbLock:
		return rec.TTL != 0 && rec.Copied().Equal(command.Content{Value: op.Value, Flags: op.Flags, TTL: op.TTL})
	}
	return false
}
