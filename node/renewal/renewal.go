// Package renewal recognizes the writes that only keep keys alive or release locks. The leader admits them where
// it holds back other writes, because otherwise the keys of live clients would expire.
package renewal

import (
	"errors"

	"github.com/holdfast-db/holdfast/command"
)

// ExpirySpace is the approximate disk space for the three deletes of an expired key, without the
// key itself.
const ExpirySpace = 512

// State holds the current records.
type State interface {
	View() (command.View, error)
}

// Space returns the disk space that c takes in history, or false unless c renews keys or releases
// locks without adding data.
func Space(state State, c command.Command) (space uint64, ok bool) {
	ok = EveryPut(state, c, func(op *command.TxnOp, rec *command.Record) bool {
		space += ExpirySpace
		if op.Verb == command.VerbUnlock || ChangesTTL(op, rec) {
			space += uint64(len(rec.Value)) // the record is written again
		}
		return RenewsOrReleases(op, rec)
	})
	return space, ok
}

// ChangesTTL reports whether op gives the key of rec another TTL.
func ChangesTTL(op *command.TxnOp, rec *command.Record) bool { return op.TTL != 0 && op.TTL != rec.TTL }

// EveryPut reports whether c stores or renews any key, and accept returns true for each such operation.
// accept also gets the key's current record, which is empty if the key does not exist.
func EveryPut(state State, c command.Command, accept func(*command.TxnOp, *command.Record) bool) (ok bool) {
	view, err := state.View()
	if err != nil {
		return false
	}
	defer view.Close()
	for op := range command.Ops(c) {
		if !op.Verb.TakesTTL() {
			continue
		}
		rec, err := view.Get(op.Key)
		if (err != nil && !errors.Is(err, command.ErrKeyNotFound)) || !accept(&op, &rec) {
			return false
		}
		ok = true
	}
	return ok
}

// RenewsOrReleases reports whether op renews or releases the key of rec, and does not enlarge it.
func RenewsOrReleases(op *command.TxnOp, rec *command.Record) bool {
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
