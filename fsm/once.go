package fsm

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
)

// resultsPurged is the number of expired results that are deleted when a new one is stored.
const resultsPurged = 4

// once applies a command and stores its result in the same revision. If a result is already stored
// for the idempotency key, once returns that result instead. The stored form is
//
//	hash of the request (16 bytes) | encoded result
//
// In the encoded result, each value is replaced by the index of the operation that returned it. The
// values themselves can be recovered from history or from the request. Counters cannot, so they
// follow the index.
func once(b *store.Batch, c *command.Once, a *collector) (command.Result, error) {
	result, ok, err := getExpiring(b, store.SpaceOnce, c.Key)
	switch {
	case err != nil:
		return command.Result{}, err
	case ok:
		return replayResult(b, c, result, a)
	}
	if err := deleteExpired(b, store.SpaceOnce, resultsPurged); err != nil {
		return command.Result{}, err
	}
	if b.OnceBytes() >= c.Limit {
		return command.Result{Err: command.ErrOnceFull}, nil
	}
	a.stores = true
	res, err := applyCommand(b, c.Command, a)
	if err != nil {
		return command.Result{}, err
	}
	res.Revision = b.NextRevision() // storing the result always creates a revision
	known := res
	if res.Txn != nil {
		known.Txn = &command.TxnResult{Records: a.stored, Errors: res.Txn.Errors}
	}
	if e, ok := known.Err.(*command.Error); ok {
		known.Err = e.Because("") // the stored bytes are part of the lineage, and have no reason
	}
	if a.full {
		known.Err = nil // this error depends on the node's memory budget, so it must not be stored
	}
	return res, putExpiring(b, store.SpaceOnce, c.Key, c.Retention, command.AppendResult(c.Request[:], known))
}

// replayResult rebuilds the result of a repeated command from its stored form.
func replayResult(b *store.Batch, c *command.Once, result []byte, a *collector) (command.Result, error) {
	if [16]byte(result) != c.Request {
		return command.Result{Err: command.ErrKeyReused}, nil
	}

	res, err := command.DecodeResult(result[len(c.Request):])
	if err != nil {
		return command.Result{}, fmt.Errorf("result of idempotency key %q: %w", c.Key, err)
	}
	res.Err = command.WithStoredReason(res.Err)
	if res.Txn == nil {
		return res, nil
	}

	a.begin(0)
	if !a.wanted {
		res.Txn.Records = nil
		return res, nil
	}

	t, _ := c.Command.(*command.Txn)
	for i := range res.Txn.Records {
		rec := &res.Txn.Records[i]
		if len(rec.Value) == 0 {
			rec.Value = nil
			continue
		}

		giver, n := binary.Uvarint(rec.Value)
		if t == nil || giver >= uint64(len(t.Ops)) {
			return command.Result{Err: command.ErrKeyReused}, nil
		}
		if n < len(rec.Value) {
			rec.Value = bytes.Clone(rec.Value[n:])
			continue
		}

		if a.budget < 0 {
			return command.Result{Err: command.ErrNotAnswered, Revision: res.Revision}, nil
		}
		var ok bool
		if rec.Value, ok, err = returnedValue(b, t.Ops[:giver], rec, res.Revision); err != nil || !ok {
			gone := command.ErrCompacted
			if b.Away(rec.ModifyRevision) {
				gone = command.ErrHistoryAway
			}
			return command.Result{Err: gone.With("revision %d", res.Revision), Revision: res.Revision}, err
		}
		a.budget -= rec.Cost()
	}
	return res, nil
}

// returnedValue recovers the value of rec, a record that a transaction returned. The transaction
// ran at the given revision, and the slice before holds its operations that preceded the one that
// returned rec. ok is false if the value is no longer in history.
func returnedValue(b *store.Batch, before []command.TxnOp, rec *command.Record, revision uint64) (value []byte, ok bool, err error) {
	if rec.ModifyRevision == revision {
		// The transaction itself wrote the value. A later operation may have overwritten it, so
		// history may not have it.
		renewed := false
		for i := len(before) - 1; i >= 0; i-- {
			if op := &before[i]; op.Key == rec.Key && op.Verb.Puts() {
				return op.Value, true, nil
			} else if op.Key == rec.Key && op.Verb == command.VerbRenew {
				renewed = true
			}
		}
		if renewed { // only the TTL is new
			old, ok, err := b.GetAt(rec.Key, revision-1)
			return bytes.Clone(old.Value), ok && old.ModifyRevision < revision, err
		}
	}
	old, ok, err := b.GetAt(rec.Key, rec.ModifyRevision)
	return bytes.Clone(old.Value), ok && old.ModifyRevision == rec.ModifyRevision, err
}
