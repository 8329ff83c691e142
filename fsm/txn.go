package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
)

// txn applies a transaction. It passes the records that the operations return to the collector.
func txn(b *store.Batch, c *command.Txn, a *collector) (res command.Result, err error) {
	a.begin(len(c.Ops))
	d := newDraft(b, len(c.Ops))
	a.counts = a.stores && slices.ContainsFunc(c.Ops, func(op command.TxnOp) bool { return op.Verb == command.VerbIncr })
	res.Txn, err = c.Run(func(i int, op *command.TxnOp) ([]command.Record, string, error) {
		var failed error
		what, err := d.do(op, func(rec command.Record) bool {
			if rec.TTL != 0 {
				rec.Expires, failed = d.expires(&rec)
			}
			return failed == nil && a.add(i, rec)
		})
		return nil, what, cmp.Or(failed, err)
	})
	if err != nil || len(res.Txn.Errors) > 0 {
		a.stored = nil
		for i := 0; err == nil && i < len(res.Txn.Errors); i++ {
			if op := &c.Ops[res.Txn.Errors[i].Op]; op.Verb == command.VerbLock {
				err = noteMissed(b, op.Key)
			}
		}
		return res, err
	}
	return a.result(), d.apply()
}

// draft is an overlay on a batch that holds the changes of a transaction so far. The batch does not
// see them until apply is called.
type draft struct {
	b *store.Batch
	// keys holds the keys that were changed individually. A nil record marks a delete.
	keys map[string]*command.Record
	// trees holds the prefixes that were deleted. The changes in keys apply on top of these
	// deletes. The prefixes are sorted, and none is under another.
	trees []string
	// renewed holds the keys whose TTL restarts, if they still have one at the end.
	renewed map[string]bool
	// unlocked holds the keys that the transaction has unlocked.
	unlocked []string
	// records is the memory that keys points to.
	records []command.Record
}

// newDraft returns a draft for a transaction with the given number of operations.
func newDraft(b *store.Batch, ops int) *draft {
	return &draft{b: b, keys: make(map[string]*command.Record, ops), records: make([]command.Record, 0, ops)}
}

// draftAll evaluates operations whose records are not needed. It stops at the first one that fails, and describes it in failure.
func draftAll(b *store.Batch, ops []command.TxnOp) (d *draft, failure *command.TxnResult, err error) {
	d = newDraft(b, len(ops))
	for i := range ops {
		if what, err := d.do(&ops[i], func(command.Record) bool { return true }); err != nil || what != "" {
			return nil, &command.TxnResult{Errors: []command.TxnError{{Op: i, What: what}}}, err
		}
	}
	return d, nil, nil
}

// Get implements command.TxnReader. Values are valid until the batch ends.
func (d *draft) Get(key string) (rec command.Record, ok bool, err error) {
	switch rec, changed := d.keys[key]; {
	case !changed && d.cleared(key):
		return command.Record{}, false, nil
	case !changed:
		return d.b.Get(key)
	case rec == nil:
		return command.Record{}, false, nil
	default:
		return *rec, true, nil
	}
}

// cleared reports whether the transaction has deleted a tree that includes all of prefix.
func (d *draft) cleared(prefix string) bool {
	return slices.ContainsFunc(d.trees, func(tree string) bool { return strings.HasPrefix(prefix, tree) })
}

// Scan implements command.TxnReader.
func (d *draft) Scan(prefix string, fn func(command.Record) bool) error {
	var own []string
	for key, rec := range d.keys {
		if rec != nil && strings.HasPrefix(key, prefix) {
			own = append(own, key)
		}
	}
	slices.Sort(own)
	more := true
	ownBelow := func(key string) {
		for ; more && len(own) > 0 && own[0] < key; own = own[1:] {
			more = fn(*d.keys[own[0]])
		}
	}
	err := d.scanBase(prefix, func(rec command.Record) bool {
		ownBelow(rec.Key)
		if _, changed := d.keys[rec.Key]; !changed {
			more = more && fn(rec)
		}
		return more
	})
	if err == nil && len(own) > 0 {
		ownBelow(own[len(own)-1] + "\x00")
	}
	return err
}

// scanBase calls fn for each record of the underlying batch under prefix that is not in a deleted
// tree. It seeks past the deleted trees, because they may be large and many operations may scan.
func (d *draft) scanBase(prefix string, fn func(command.Record) bool) error {
	if d.cleared(prefix) {
		return nil
	}
	for after, jumped := "", true; jumped; {
		jumped = false
		err := d.b.Scan(prefix, after, func(rec command.Record) bool {
			i := slices.IndexFunc(d.trees, func(tree string) bool { return strings.HasPrefix(rec.Key, tree) })
			if i < 0 {
				return fn(rec)
			}
			// Seek past the deleted tree. Only a key that is not valid UTF-8 can sort after the
			// prefix plus "\xff" and still be in the tree.
			after = max(d.trees[i]+"\xff", rec.Key)
			jumped = true
			return false
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// The do method evaluates one operation. It passes each resulting record to the callback, until the
// callback returns false. If the operation fails, the string result is the reason.
func (d *draft) do(op *command.TxnOp, give func(command.Record) bool) (what string, err error) {
	switch {
	case op.Verb == command.VerbDeleteTree:
		d.deleteTree(op.Key)
		return "", nil
	case op.Session == "" && (op.Verb == command.VerbLock || op.Verb == command.VerbUnlock):
		return "missing session", nil
	case op.Verb == command.VerbLock:
		if ok, err := hasSession(d.b, op.Session); err != nil || !ok {
			return fmt.Sprintf("invalid session %s", command.Quote(op.Session)), err
		}
	case op.Verb == command.VerbGetTree:
		return "", d.Scan(op.Key, give)
	}
	if op.Verb.Writes() {
		rec, what, err := d.write(op)
		if rec != nil {
			result := *rec
			if !op.Verb.ReturnsValues() {
				result.Value = nil
			}
			give(result)
		}
		return what, err
	}
	recs, what, err := op.Read(d)
	if err == nil && what == "" {
		what, err = d.checkClaimed(op)
	}
	for _, rec := range recs {
		rec.Value = bytes.Clone(rec.Value)
		give(rec)
	}
	return what, err
}

// checkClaimed fails a check-session whose key names a waiter that has yet to claim the lock.
func (d *draft) checkClaimed(op *command.TxnOp) (what string, err error) {
	if !op.ChecksHolder() || !protectsHolders(d.b) {
		return "", nil
	}
	if unclaimed, err := isUnclaimed(d.b, op.Key); err != nil || !unclaimed {
		return "", err
	}
	return op.DescribeUnclaimed(), nil
}

// write evaluates an operation that writes one key, and returns the key's record if the operation is a
// successful put. It does not check that the session of a lock exists.
func (d *draft) write(op *command.TxnOp) (_ *command.Record, what string, err error) {
	old, exists, same, err := d.getToReplace(op)
	if err != nil {
		return nil, "", err
	}
	if what = op.Check(&old, exists); what != "" {
		return nil, what, nil
	}
	if op.Verb == command.VerbCAS {
		if no, err := d.displacesHolder(op.Key, op.Value); err != nil || no {
			return nil, fmt.Sprintf("failed to set key %s %s", command.Quote(op.Key), command.DueToLockDelay), err
		}
	}

	if op.Verb == command.VerbDelete || op.Verb == command.VerbDeleteCAS {
		if exists {
			d.keys[op.Key] = nil
		}
		return nil, "", nil
	}

	// The session and LockIndex are kept, because locks are advisory and LockIndex must not decrease
	// while the key exists.
	rec, changed := old, !same
	if !exists {
		rec = command.Record{Key: op.Key, CreateRevision: d.b.NextRevision()}
	}

	switch op.Verb {
	case command.VerbIncr:
		if rec.Value, what = op.Incr.Add(op.Key, &old, exists); what != "" {
			return nil, what, nil
		}
		// An existing TTL keeps running, so that a counter with a TTL covers a fixed period.
		changed = !bytes.Equal(rec.Value, old.Value)
		if rec.TTL == 0 && op.TTL != 0 {
			d.renew(&rec, op.TTL)
		}
	case command.VerbRenew:
		changed = false
		d.renew(&rec, cmp.Or(op.TTL, old.TTL))
	case command.VerbSet, command.VerbCAS, command.VerbLock, command.VerbUnlock:
		rec.Value, rec.Flags, rec.TTL = op.Value, op.Flags, 0
		if op.TTL != 0 {
			d.renew(&rec, op.TTL)
		}
	default:
		return nil, "", fmt.Errorf("no rule says how %v writes", op.Verb)
	}
	changed = changed || rec.TTL != old.TTL

	if op.Verb == command.VerbLock {
		if no, err := reservedForQueue(d.b, &rec); err != nil || no {
			return nil, fmt.Sprintf("failed to lock key %s, lock is already held", command.Quote(op.Key)), err
		}
	}
	switch {
	case op.Verb == command.VerbLock && rec.Session == "":
		if no, err := d.mustWait(op); err != nil || no {
			return nil, fmt.Sprintf("failed to lock key %s %s", command.Quote(op.Key), command.DueToLockDelay), err
		}
		rec.Session, changed = op.Session, true
		rec.LockIndex++
	case op.Verb == command.VerbUnlock:
		rec.Session, changed = "", true
		d.unlocked = append(d.unlocked, op.Key)
	}

	d.records = append(d.records, rec)
	drafted := &d.records[len(d.records)-1]
	if changed {
		drafted.ModifyRevision, d.keys[op.Key] = d.b.NextRevision(), drafted
	}
	return drafted, "", nil
}

// mustWait reports whether a pause or a previous holder keeps op from locking its key. That includes the holder of
// a key that this transaction has deleted.
func (d *draft) mustWait(op *command.TxnOp) (bool, error) {
	holder, _, err := d.b.Holder(op.Key)
	if err != nil {
		return false, err
	}
	if holder != "" && holder != op.Session {
		if outlasts, _, err := outlastsDeletion(d.b, op.Key, holder, d.deletionOf(op.Key)); err != nil || outlasts {
			return true, err
		}
	}
	wait, _, err := mustWait(d.b, op.Key, op.Session)
	return wait, err
}

// deletionOf says how the transaction has taken key from its holder.
func (d *draft) deletionOf(key string) deletion {
	switch {
	case slices.Contains(d.unlocked, key):
		return deletedByHolder
	case d.cleared(key):
		return deletedIndirectly
	}
	return deletedByName
}

// renew gives rec a TTL, which starts when the transaction is applied.
func (d *draft) renew(rec *command.Record, ttl time.Duration) {
	if d.renewed == nil {
		d.renewed = map[string]bool{}
	}
	rec.TTL, d.renewed[rec.Key] = ttl, true
}

// expires returns the wall-clock time at which a record with a TTL expires.
func (d *draft) expires(rec *command.Record) (time.Time, error) {
	if d.renewed[rec.Key] {
		_, wall := d.b.Stamp()
		return wall.Add(rec.TTL).UTC(), nil
	}
	return d.b.Expires(rec.Key)
}

// getToReplace is like store.Batch.GetToReplace, but includes the transaction's changes so far. For
// the verbs that use the old value, the record always has it.
func (d *draft) getToReplace(op *command.TxnOp) (rec command.Record, ok, same bool, err error) {
	usesValue := op.Verb == command.VerbIncr || op.Verb == command.VerbRenew
	if _, changed := d.keys[op.Key]; !changed && !usesValue && !d.cleared(op.Key) {
		return d.b.GetToReplace(op.Key, op.Value, op.Flags)
	}
	rec, ok, err = d.Get(op.Key)
	return rec, ok, ok && rec.Content().Without(command.AttrLifetime).Equal(command.Content{Value: op.Value, Flags: op.Flags}), err
}

// deleteTree deletes all keys that begin with the prefix.
func (d *draft) deleteTree(prefix string) {
	maps.DeleteFunc(d.keys, func(key string, _ *command.Record) bool { return strings.HasPrefix(key, prefix) })
	if d.cleared(prefix) {
		return
	}
	d.trees = slices.DeleteFunc(d.trees, func(tree string) bool { return strings.HasPrefix(tree, prefix) })
	i, _ := slices.BinarySearch(d.trees, prefix)
	d.trees = slices.Insert(d.trees, i, prefix)
}

// apply writes the draft to the batch in key order, with one change for each modified key. A key
// that was deleted and then recreated gets two changes, so that its history shows both.
func (d *draft) apply() error {
	keys := slices.AppendSeq(make([]string, 0, len(d.keys)), maps.Keys(d.keys))
	slices.Sort(keys)
	for _, tree := range d.trees {
		for ; len(keys) > 0 && keys[0] < tree; keys = keys[1:] {
			if err := d.applyKey(keys[0]); err != nil {
				return err
			}
		}
		after := ""
		for ; len(keys) > 0 && strings.HasPrefix(keys[0], tree); keys = keys[1:] {
			if err := eraseRange(d.b, tree, after, keys[0], d.unlocked); err != nil {
				return err
			}
			if err := d.applyKey(keys[0]); err != nil {
				return err
			}
			after = keys[0]
		}
		if err := eraseRange(d.b, tree, after, "", d.unlocked); err != nil {
			return err
		}
	}
	for _, key := range keys {
		if err := d.applyKey(key); err != nil {
			return err
		}
	}
	return d.applyRenewals()
}

// applyRenewals restarts the TTLs of the renewed keys, in key order.
func (d *draft) applyRenewals() error {
	if d.renewed == nil {
		return nil
	}
	for _, key := range slices.Sorted(maps.Keys(d.renewed)) {
		rec, _, err := d.b.Get(key)
		if rec.TTL != 0 {
			err = d.b.Renew(key, rec.TTL)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// applyKey writes the final state of one key to the batch.
func (d *draft) applyKey(key string) error {
	old, exists, _, err := d.b.GetToReplace(key, nil, 0)
	if err != nil {
		return err
	}
	rec := d.keys[key]
	if exists && (rec == nil || rec.CreateRevision != old.CreateRevision) {
		if err := erase(d.b, key, d.deletionOf(key)); err != nil {
			return err
		}
		old.Session = ""
	}
	if rec == nil {
		return nil
	}
	if rec.Session != old.Session {
		if err := holderChanged(d.b, key); err != nil {
			return err
		}
	}
	if err := putLocked(d.b, old.Session, rec); err != nil {
		return err
	}
	return nil
}
