// Package undo takes a folder back to an earlier state while the cluster serves.
//
// It goes through the past and the present side by side, in the order of keys, so memory does not grow with the folder. Each
// write is conditional on the state that the difference was made of: a run can be repeated, and does what is left.
package undo

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Reader reads a node's state.
type Reader interface {
	Read(ctx context.Context, o command.ReadOptions, fn func(command.View) error) (command.ReadInfo, error)
}

// Cluster is a node as the one who asks may use it.
type Cluster interface {
	Reader
	Export(ctx context.Context, prefix string, revision uint64, fn func(command.Record) error) error
	Propose(ctx context.Context, c command.Command) (command.Result, error)
}

// Request says what is to be undone.
type Request struct {
	Prefix string
	Past   Past
	// Sparse says that Past omits keys that have not changed since To. Otherwise a key that it omits did not exist then.
	Sparse bool
	// To is the revision to go back to, and Index that of the present which it is compared with.
	To, Index uint64
	// Last, unless zero, selects the changes after To up to and including this revision, and Author, unless empty, only
	// those by that author. Each key goes back to its state before its first selected change. It is a conflict if the key
	// has had any change since then that is not selected.
	Last   uint64
	Author string
	// Values are overwritten only with Force, or if Who (zero without a token) or the revision Mistake has written them.
	Force   bool
	Who     command.UUID
	Mistake uint64
	// Apply carries the steps out.
	Apply bool
}

// The limits of one transaction.
const (
	batchKeys  = 1024
	batchBytes = 512 << 10
)

// item is one key on its way.
type item struct {
	step      command.UndoStep
	then, now *command.Record
	// last is the key's last selected change, or nil if it has none.
	last *command.Change
	// followed says that a change that is not selected came after a selected one.
	followed bool
	// intact says that no such change is known, and that the key has the value that last gave it.
	intact bool
	// current says that now was read from the current state, because Request.Index is no longer in history.
	current bool
}

type run struct {
	Request
	cluster Cluster
	report  func([]command.UndoStep) error
	sum     command.UndoSummary
	batch   []item
	bytes   int
	current *currentCursor
	matched bool      // some change was selected
	others  authorSet // of the changes in the range that were not
}

// Run finds the difference, and calls report for each piece of it: with Apply, once that is committed. It returns a
// *NoMatchError if the request has a selection that matches no change.
func Run(ctx context.Context, c Cluster, req Request, report func([]command.UndoStep) error) (command.UndoSummary, error) {
	r := &run{Request: req, cluster: c, report: report, current: readCurrent(ctx, c, req.Prefix, req.Index)}
	defer r.current.stop()
	made := func(rec command.Record) error {
		if r.Sparse || r.Last > 0 || rec.CreateRevision > r.Index {
			return nil
		}
		return r.add(ctx, item{step: command.UndoStep{Key: rec.Key}, now: &rec})
	}
	var it item
	endKey := func() (err error) {
		if it.now, err = r.current.seek(it.step.Key, made); err != nil {
			return err
		}
		it.current = r.current.compacted
		return r.add(ctx, it)
	}
	err := req.Past(func(ch command.Change) error {
		if ch.Record.Key != it.step.Key {
			if err := endKey(); err != nil {
				return err
			}
			it = item{step: command.UndoStep{Key: ch.Record.Key}}
		}
		r.applyChange(&it, &ch)
		return nil
	})
	if err == nil {
		err = endKey()
	}
	if err == nil && !r.Sparse && r.Last == 0 {
		err = r.current.rest(made)
	}
	if err == nil {
		err = r.flush(ctx)
	}
	if err == nil && r.Last > 0 && !r.matched {
		err = &NoMatchError{req: req, others: r.others}
	}
	return r.sum, err
}

// applyChange applies one change of the past to its key's item.
func (r *run) applyChange(it *item, ch *command.Change) {
	revision := ch.At.Revision
	switch {
	case revision <= r.To && it.step.Index > r.To: // the state at To, repeated for a key that was recreated
		return
	case revision <= r.To:
	case revision > max(r.Index, r.Last): // made after the plan, perhaps by an earlier run of this undo
		return
	default:
		it.attribute(ch)
	}
	inRange := r.To < revision && revision <= r.Last
	if inRange && (r.Author == "" || it.step.Author.Matches(r.Author)) {
		it.last, r.matched = ch, true
		return
	}
	if inRange && !r.matched {
		r.others.add(it.step.Author)
	}
	switch {
	case it.last != nil:
		it.followed = true
	case revision > r.To && !inRange:
	case ch.Deleted:
		it.then = nil
	default:
		it.then = &ch.Record
	}
}

func (it *item) attribute(ch *command.Change) {
	it.step.Index, it.step.Time, it.step.Author = ch.At.Revision, ch.Wall.UTC(), command.DecodeAuthor(ch.Author)
}

func same(a, b *command.Record) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Flags == b.Flags && bytes.Equal(a.Value, b.Value)
}

func describe(rec *command.Record) *command.UndoValue {
	if rec == nil {
		return nil
	}
	return &command.UndoValue{Value: bytes.Clone(rec.Value[:min(len(rec.Value), 256)]), Size: len(rec.Value), Flags: rec.Flags}
}

func (r *run) add(ctx context.Context, it item) error {
	if same(it.then, it.now) || r.Last > 0 && it.last == nil {
		return nil
	}
	if it.last != nil {
		it.intact = !it.followed && (it.last.Deleted && it.now == nil || !it.last.Deleted && same(&it.last.Record, it.now))
		it.last = &command.Change{At: it.last.At} // without the value, as below
	}
	it.step.Then, it.step.Now, it.step.Action = describe(it.then), describe(it.now), command.UndoRevert
	size := len(it.step.Key)
	if it.then == nil {
		it.step.Action = command.UndoDelete
	} else {
		size += len(it.then.Value)
	}
	if it.now == nil {
		it.step.Action = command.UndoCreate
	} else {
		it.now.Value = nil // a piece is bounded by what it writes
	}
	if len(r.batch) == batchKeys || r.bytes+size > batchBytes {
		if err := r.flush(ctx); err != nil {
			return err
		}
	}
	r.batch, r.bytes = append(r.batch, it), r.bytes+size
	return nil
}

// flush judges a piece, carries it out and reports it.
func (r *run) flush(ctx context.Context) error {
	if len(r.batch) == 0 {
		return nil
	}
	_, err := r.cluster.Read(ctx, command.ReadOptions{Mode: command.ReadStale}, func(v command.View) (err error) {
		for i := 0; i < len(r.batch) && err == nil; i++ {
			err = r.checkConflict(v, &r.batch[i])
		}
		return err
	})
	if err == nil && r.Apply {
		err = r.commit(ctx)
	}
	if err != nil {
		return err
	}
	steps := make([]command.UndoStep, len(r.batch))
	for i := range r.batch {
		switch steps[i] = r.batch[i].step; {
		case steps[i].Conflict != "":
			r.sum.Conflicts++
		case steps[i].Action == command.UndoCreate:
			r.sum.Created++
		case steps[i].Action == command.UndoRevert:
			r.sum.Reverted++
		default:
			r.sum.Deleted++
		}
	}
	r.batch, r.bytes = r.batch[:0], 0
	return r.report(steps)
}

// checkConflict finds who has changed a key last, and whether that may be undone.
func (r *run) checkConflict(v command.View, it *item) error {
	s := &it.step
	if it.now != nil && it.now.ModifyRevision != s.Index {
		s.Index, s.Time, s.Author = it.now.ModifyRevision, time.Time{}, nil
	}
	changedSince := it.now != nil && it.now.ModifyRevision > r.Index
	err := v.KeyHistory(s.Key, func(ch command.Change) bool {
		if ch.At.Revision <= r.Index {
			it.attribute(&ch)
		} else if it.current && it.now == nil { // deleted after the plan
			changedSince = true
		}
		return ch.At.Revision > r.Index
	})
	if err != nil && !errors.Is(err, command.ErrHistoryAway) {
		return err
	}
	switch {
	case it.now != nil && it.now.Session != "":
		s.Conflict = command.ConflictLocked
	case changedSince:
		s.Conflict = command.ConflictMeanwhile
	case r.Force:
	case it.last != nil:
		if !it.intact || s.Index != it.last.At.Revision {
			s.Conflict = command.ConflictOthers
		}
	case it.now == nil, s.Index == r.Mistake: // to bring a key back overwrites nothing
	case r.Who == (command.UUID{}) || s.Author == nil || s.Author.Accessor != r.Who:
		s.Conflict = command.ConflictOthers
	}
	return nil
}

// commit writes the keys of a piece that are still as they were at Index. Each try has fewer of them than the one before.
func (r *run) commit(ctx context.Context) error {
	tried, why := -1, ""
	for {
		var ops []command.TxnOp
		if _, err := r.cluster.Read(ctx, command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) (err error) {
			ops, err = r.operations(v)
			return err
		}); err != nil || len(ops) == 0 {
			return err
		}
		if len(ops) == tried {
			return command.ErrPlanChanged.With("%s", why)
		}
		res, err := r.cluster.Propose(ctx, &command.Txn{Ops: ops})
		if err = cmp.Or(err, res.Err); err != nil {
			return err
		}
		if res.OK {
			r.sum.Transactions, r.sum.Index = r.sum.Transactions+1, res.Revision
			return nil
		}
		tried, why = len(ops), res.Txn.Errors[0].What
	}
}

func (r *run) operations(v command.View) (ops []command.TxnOp, err error) {
	for i := range r.batch {
		it := &r.batch[i]
		if it.step.Conflict != "" {
			continue
		}
		op := command.TxnOp{Verb: command.VerbDeleteCAS, Key: it.step.Key}
		if it.now != nil {
			op.Index = it.now.ModifyRevision
		}
		if it.then != nil {
			op.Verb, op.Value, op.Flags = command.VerbCAS, it.then.Value, it.then.Flags
		}
		rec, err := v.Get(op.Key)
		is := &rec
		if errors.Is(err, command.ErrKeyNotFound) {
			is = nil
		} else if err != nil {
			return nil, err
		}
		switch {
		case same(is, it.then): // an earlier run has done it
		case rec.ModifyRevision != op.Index:
			it.step.Conflict = command.ConflictMeanwhile
		default:
			ops = append(ops, op)
		}
	}
	return ops, nil
}

// OnlyChange is the one revision that has changed a folder between two; 0 when there are more, or none. Who takes the folder
// back can only mean that one, whoever has made it.
func OnlyChange(ctx context.Context, c Cluster, prefix string, after, through uint64) (only uint64, err error) {
	for several := false; after < through; {
		var reached uint64
		if _, err := c.Read(ctx, command.ReadOptions{Mode: command.ReadStale}, func(v command.View) error {
			reached = min(v.Reach(after, 1<<16), through)
			return v.ChangesAfter(prefix, command.EndOf(after), reached, func(ch command.Change) bool {
				only = cmp.Or(only, ch.At.Revision)
				several = only != ch.At.Revision
				return !several
			})
		}); err != nil || several {
			return 0, err
		}
		after = reached
	}
	return only, nil
}
