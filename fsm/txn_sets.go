package fsm

import (
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
)

// A transaction that only sets different keys has no conditions, and none of its operations sees another, so it
// needs no draft. Its changes and its result must be exactly those that a draft would give, because members
// that run an earlier release use one.

// independentSets returns the operations in key order if each sets a different key without a TTL, and otherwise nil.
func independentSets(ops []command.TxnOp) []*command.TxnOp {
	if slices.ContainsFunc(ops, func(op command.TxnOp) bool { return op.Verb != command.VerbSet || op.TTL != 0 }) {
		return nil
	}
	sets := make([]*command.TxnOp, len(ops))
	for i := range ops {
		sets[i] = &ops[i]
	}
	slices.SortFunc(sets, func(a, b *command.TxnOp) int { return strings.Compare(a.Key, b.Key) })
	for i := 1; i < len(sets); i++ {
		if sets[i].Key == sets[i-1].Key {
			return nil
		}
	}
	return sets
}

// setAll applies the transaction c, for which independentSets has returned sets.
func setAll(b *store.Batch, c *command.Txn, sets []*command.TxnOp, a *collector) (command.Result, error) {
	for _, op := range sets {
		if err := b.Set(op.Key, op.Value, op.Flags); err != nil {
			return command.Result{}, err
		}
	}
	for i := 0; i < len(c.Ops) && a.wantsMore(); i++ {
		rec, _, err := b.Get(c.Ops[i].Key)
		if err != nil {
			return command.Result{}, err
		}
		rec.Value = nil
		a.add(i, rec)
	}
	return a.result(), nil
}
