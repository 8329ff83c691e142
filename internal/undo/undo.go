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

// Cluster is a node as the one who asks may use it.
type Cluster interface {
	Read(ctx context.Context, o command.ReadOptions, fn func(command.View) error) (command.ReadInfo, error)
	Export(ctx context.Context, prefix string, revision uint64, fn func(command.Record) error) error
	Propose(ctx context.Context, c command.Command) (command.Result, error)
}

// Request says what is to be undone.
type Request struct {
	Prefix string
	Past   Past
	// To is the revision to go back to, and Index that of the present which it is compared with.
	To, Index uint64
	// Change undoes only what the revision after To has done.
	Change bool
	// Values are overwritten only with Force, or if Who (zero without a token) or the revision Mistake has written them.
	Force   bool
	Who     command.UUID
	Mistake uint64
	// Apply carries the steps out.
	Apply bool
}

// The limits of one transaction.
const (
	pieceKeys  = 1024
	pieceBytes = 512 << 10
)

// item is one key on its way.
type item struct {
	step      command.UndoStep
	then, now *command.Record
	// touched and removed say what the revision after Request.To has done to it.
	touched, removed bool
}

type run struct {
	Request
	cluster Cluster
	report  func([]command.UndoStep) error
	sum     command.UndoSummary
	piece   []item
	bytes   int
}

// Run finds the difference, and calls report for each piece of it: with Apply, once that is committed.
func Run(ctx context.Context, c Cluster, req Request, report func([]command.UndoStep) error) (command.UndoSummary, error) {
	r := &run{Request: req, cluster: c, report: report}
	present := export(ctx, c, req.Prefix, req.Index)
	defer present.stop()
	made := func(rec command.Record) error {
		return r.add(ctx, item{step: command.UndoStep{Key: rec.Key}, now: &rec})
	}
	var it item
	endKey := func() (err error) {
		if it.now, err = present.seek(it.step.Key, made); err != nil {
			return err
		}
		return r.add(ctx, it)
	}
	err := req.Past(func(ch command.Change) error {
		if ch.Record.Key != it.step.Key {
			if err := endKey(); err != nil {
				return err
			}
			it = item{step: command.UndoStep{Key: ch.Record.Key}}
		}
		it.learn(ch, req.To)
		return nil
	})
	if err == nil {
		err = endKey()
	}
	if err == nil {
		err = present.rest(made)
	}
	if err == nil {
		err = r.flush(ctx)
	}
	return r.sum, err
}

func (it *item) learn(ch command.Change, to uint64) {
	switch {
	case ch.At.Revision > to:
		if it.blame(&ch); ch.At.Revision == to+1 {
			it.touched, it.removed = true, ch.Deleted
		}
	case ch.Deleted:
		it.then = nil
	default:
		it.then = &ch.Record
	}
}

func (it *item) blame(ch *command.Change) {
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
	if same(it.then, it.now) || r.Change && !it.touched {
		return nil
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
	if len(r.piece) == pieceKeys || r.bytes+size > pieceBytes {
		if err := r.flush(ctx); err != nil {
			return err
		}
	}
	r.piece, r.bytes = append(r.piece, it), r.bytes+size
	return nil
}

// flush judges a piece, carries it out and reports it.
func (r *run) flush(ctx context.Context) error {
	if len(r.piece) == 0 {
		return nil
	}
	_, err := r.cluster.Read(ctx, command.ReadOptions{Mode: command.ReadStale}, func(v command.View) (err error) {
		for i := 0; i < len(r.piece) && err == nil; i++ {
			err = r.judge(v, &r.piece[i])
		}
		return err
	})
	if err == nil && r.Apply {
		err = r.commit(ctx)
	}
	if err != nil {
		return err
	}
	steps := make([]command.UndoStep, len(r.piece))
	for i := range r.piece {
		switch steps[i] = r.piece[i].step; {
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
	r.piece, r.bytes = r.piece[:0], 0
	return r.report(steps)
}

// judge finds who has changed a key last, and whether that may be undone.
func (r *run) judge(v command.View, it *item) error {
	s := &it.step
	if it.now != nil && it.now.ModifyRevision != s.Index {
		s.Index, s.Time, s.Author = it.now.ModifyRevision, time.Time{}, nil
	}
	err := v.KeyHistory(s.Key, func(ch command.Change) bool {
		if ch.At.Revision <= r.Index {
			it.blame(&ch)
		}
		return ch.At.Revision > r.Index
	})
	if err != nil && !errors.Is(err, command.ErrHistoryAway) {
		return err
	}
	switch {
	case it.now != nil && it.now.Session != "":
		s.Conflict = command.ConflictLocked
	case r.Force:
	case r.Change:
		if s.Index != r.To+1 || it.removed != (it.now == nil) {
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
	for i := range r.piece {
		it := &r.piece[i]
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
