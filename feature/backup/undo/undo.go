// Package undo rolls a key prefix back to an earlier state while the cluster keeps serving
// requests.
//
// It walks the earlier state and the current state side by side in key order, so its memory use
// does not grow with the size of the prefix. Each write is conditional on the state from which the
// difference was computed. An interrupted undo can therefore be repeated, and then writes only the
// remaining keys.
package undo

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/keyplan"
)

// Reader reads a node's state.
type Reader = command.ViewReader

// Cluster gives access to a node with the permissions of the client that requested the undo.
type Cluster interface {
	Reader
	Propose(ctx context.Context, c command.Command) (command.Result, error)
}

// Request describes an undo.
type Request struct {
	Prefix string
	Past   Past
	// Sparse is true if Past omits keys that have not changed since To. Otherwise, a key that Past
	// omits did not exist at To.
	Sparse bool
	// To is the revision to roll back to. Index is the revision of the current state that To is
	// compared with.
	To, Index uint64
	// Last, if nonzero, selects the changes after To up to and including revision Last. Author, if
	// not empty, narrows the selection to the changes by that author. Each key is rolled back to
	// its state before its first selected change. The key is a conflict if it has had an unselected
	// change since then.
	Last   uint64
	Author string
	// These fields decide whose writes the undo may overwrite. Force allows it to overwrite any
	// value. Otherwise the value must have been written either by the token whose accessor ID is in
	// Who, or at the revision in Mistake. Who is zero for a request without a token.
	// If Login is set, that token is from a login, and the workload's other logins count as well.
	Force   bool
	Who     command.UUID
	Login   bool
	Mistake uint64
	// Validate, if set, returns a *command.Violation for a value that a schema rejects. Its key is then a conflict.
	Validate func(key string, value []byte) error
	// Apply makes Run write the changes. Otherwise Run only reports them.
	Apply bool
	// Resumed is set if Index comes from an earlier plan. Run then takes the changes since Index into
	// account even without Apply, so that it reports the work that is left.
	Resumed bool
	// Brief makes Run report only the first MaxSteps changes and the first MaxSteps conflicts, plus
	// all keys that have changed since Index.
	Brief    bool
	MaxSteps uint64
}

// These limits bound the size of each transaction after the first.
const (
	batchKeys  = 1024
	batchBytes = 512 << 10
)

// firstBatch limits the first transaction, so that no reader sees half of the rollback of a deploy.
var firstBatch = keyplan.Deploy

// item holds the state of one key while the undo processes it.
type item struct {
	step      command.UndoStep
	then, now *command.Record
	// last is the key's last selected change, or nil if it has none.
	last *command.Change
	// followed is set if an unselected change came after a selected one.
	followed bool
	// intact is set if no unselected change has followed the key's last selected change, and the
	// key still has the value that the selected change wrote.
	intact bool
	// current is set if the record in item.now was read from the latest state, because the revision
	// Request.Index has been compacted.
	current bool
	// deletedSince is set if such a key was deleted after Request.Index.
	deletedSince bool
	// listed is set if the step is to be reported.
	listed bool
	// done is set if the key has returned to its earlier state since Request.Index.
	done bool
	// meanwhile is reported in place of step if the key has changed in another way since
	// Request.Index. It describes that change.
	meanwhile *command.UndoStep
}

// Report receives the steps of one batch, and the totals of all batches so far.
type Report func([]command.UndoStep, command.UndoProgress) error

type run struct {
	Request
	cluster   Cluster
	committer committer
	report    Report
	sum       command.UndoSummary
	progress  command.UndoProgress
	listed    struct{ changes, conflicts uint64 } // the steps that count toward MaxSteps
	// batch is being filled, while sent is being committed.
	batch, sent    []item
	size, sentSize keyplan.Size
	limit          keyplan.Size // of size
	current        *currentCursor
	matched        bool      // some change was selected
	others         authorSet // authors of the unselected changes in the range
}

// Run computes the steps that undo the requested changes, and calls report for each batch of steps.
// If req.Apply is set, it commits each batch before reporting it. It returns a *NoMatchError if the
// request has a selection that matches no change.
func Run(ctx context.Context, c Cluster, req Request, report Report) (command.UndoSummary, error) {
	r := &run{
		Request:   req,
		cluster:   c,
		committer: committer{cluster: c, planned: req.Index},
		report:    report,
		limit:     firstBatch,
		current:   readCurrent(ctx, c, req.Prefix, req.Index),
	}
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

	err = cmp.Or(r.finish(), err)
	if err == nil && r.Last > 0 && !r.matched {
		err = &NoMatchError{req: req, others: r.others}
	}
	return r.sum, err
}

// applyChange updates a key's item with the next of the key's changes from Request.Past.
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

func describe(rec *command.Record) *command.UndoValue {
	if rec == nil {
		return nil
	}
	return &command.UndoValue{Value: bytes.Clone(rec.Value[:min(len(rec.Value), 256)]), Size: len(rec.Value), Flags: rec.Flags, TTL: command.FormatTTL(rec.TTL)}
}

func (it *item) wasEphemeral() bool {
	return it.then != nil && it.then.Session == command.EphemeralSession
}

// hasEnded reports whether the key was ephemeral, and has been deleted since.
func (it *item) hasEnded() bool {
	return it.wasEphemeral() && (it.now == nil || it.now.CreateRevision > it.then.ModifyRevision)
}

// isUnchanged reports whether the key needs no step. An equal value is not enough if a session is going to
// delete a key that was permanent, or if a permanent key has replaced an ephemeral one.
func (r *run) isUnchanged(ctx context.Context, it *item) (unchanged bool, err error) {
	if !keyplan.Same(it.then, it.now) {
		return false, nil
	}
	ephemeral := false
	if it.now != nil && it.now.Session != "" {
		_, err = r.cluster.Read(ctx, command.ReadOptions{Mode: command.ReadStale}, func(v command.View) (err error) {
			ephemeral, err = v.IsEphemeral(*it.now)
			return err
		})
	}
	if ephemeral {
		return it.wasEphemeral() || it.then.Session == it.now.Session, err
	}
	return !it.hasEnded(), err
}

func (r *run) add(ctx context.Context, it item) error {
	if r.Last > 0 && it.last == nil {
		return nil
	}
	if unchanged, err := r.isUnchanged(ctx, &it); unchanged || err != nil {
		return err
	}
	// An ephemeral key that has been deleted since is not written again, because it would be permanent.
	if it.hasEnded() {
		r.sum.Ephemeral++
		it.then = nil
		if it.now == nil {
			return nil
		}
	}
	if it.last != nil {
		stillDeleted := it.last.Deleted && it.now == nil
		it.intact = !it.followed && (stillDeleted || (!it.last.Deleted && keyplan.Same(&it.last.Record, it.now)))
		it.last = &command.Change{At: it.last.At} // drop the value to bound memory
	}
	it.step.Then, it.step.Now, it.step.Action = describe(it.then), describe(it.now), actionOf(it.now, it.then)
	if err := r.validate(&it); err != nil {
		return err
	}
	size := len(it.step.Key)
	if it.then != nil {
		size += len(it.then.Value)
	}
	if it.now != nil {
		it.now.Value = nil // the batch limit counts only values to be written
	}
	if !r.size.Fits(size, r.limit) {
		r.limit = keyplan.Size{Keys: batchKeys, Bytes: batchBytes}
		if err := r.flush(ctx); err != nil {
			return err
		}
	}
	r.batch = append(r.batch, it)
	r.size.Add(size)
	return nil
}

// validate notes in the step whether a schema rejects the earlier value.
func (r *run) validate(it *item) error {
	if it.then == nil || r.Validate == nil {
		return nil
	}
	err := r.Validate(it.step.Key, it.then.Value)
	if v, ok := errors.AsType[*command.Violation](err); ok {
		it.step.Violation, err = v, nil
	}
	return err
}

// flush checks the current batch for conflicts, and starts to commit it if Apply is set. It first
// finishes the previous batch.
func (r *run) flush(ctx context.Context) error {
	if len(r.batch) == 0 {
		return nil
	}
	_, err := r.cluster.Read(ctx, command.ReadOptions{Mode: command.ReadStale}, r.checkConflicts)
	if err = cmp.Or(r.finish(), err); err != nil {
		return err
	}
	r.sent, r.batch, r.sentSize, r.size = r.batch, r.sent, r.size, keyplan.Size{}
	if !r.Apply {
		return r.finish()
	}
	r.committer.start(ctx, r.sent)
	return nil
}

// finish waits until the batch in r.sent is committed, if there is one, and then counts and reports
// its steps.
func (r *run) finish() error {
	err, batch := r.committer.wait(), r.sent
	r.sent = r.sent[:0]
	if err != nil || len(batch) == 0 {
		return err
	}
	r.sum.Transactions, r.sum.Index = r.committer.transactions, r.committer.index
	var steps []command.UndoStep
	for i := range batch {
		if batch[i].done {
			r.sum.Skipped++
			continue
		}
		s := cmp.Or(batch[i].meanwhile, &batch[i].step)
		if batch[i].listed || s.Conflict == command.ConflictMeanwhile {
			steps = append(steps, *s)
		}
		switch {
		case s.Conflict == command.ConflictSchema:
			r.sum.Conflicts++
			r.sum.Invalid++
		case s.Conflict != "":
			r.sum.Conflicts++
		case s.Action == command.UndoCreate:
			r.sum.Created++
		case s.Action == command.UndoRevert:
			r.sum.Reverted++
		default:
			r.sum.Deleted++
		}
	}
	r.progress.Keys, r.progress.Bytes = r.progress.Keys+uint64(len(batch)), r.progress.Bytes+uint64(r.sentSize.Bytes)
	return r.report(steps, r.progress)
}

// checkConflicts sets the Conflict of each step in the batch that must not be taken, and decides
// which steps are listed. It reads a key's history only if the decision or the listing needs it.
func (r *run) checkConflicts(v command.View) error {
	listed := r.listed // the read may be repeated
	for i := range r.batch {
		it := &r.batch[i]
		s := &it.step
		if it.now != nil && it.now.ModifyRevision != s.Index {
			s.Index, s.Time, s.Author = it.now.ModifyRevision, time.Time{}, nil
		}

		needed := r.dependsOnHistory(it)
		if needed {
			if err := r.readLastChange(v, it); err != nil {
				return err
			}
		}

		s.Conflict, it.meanwhile = r.conflictOf(it), nil
		if inUse, err := it.disturbsSemaphore(v); inUse {
			s.Conflict = command.ConflictLocked
		} else if err != nil {
			return err
		}

		// With Apply, the committer rechecks the keys that it is about to write.
		if s.Conflict == command.ConflictMeanwhile || (s.Conflict == "" && r.Resumed && !r.Apply) {
			if err := it.recheck(v, r.Index); err != nil {
				return err
			}
			if it.done {
				continue
			}
		}

		count := &listed.changes
		if s.Conflict != "" {
			count = &listed.conflicts
		}
		it.listed = !r.Brief || *count < r.MaxSteps || s.Conflict == command.ConflictMeanwhile
		*count++
		if it.listed && !needed {
			if err := r.readLastChange(v, it); err != nil {
				return err
			}
		}
	}

	r.listed = listed
	return nil
}

// disturbsSemaphore reports whether the step would replace the holders of a semaphore that may be in use.
func (it *item) disturbsSemaphore(v command.View) (bool, error) {
	switch err := command.CheckSemaphoreIdle(v, it.step.Key); {
	case errors.Is(err, command.ErrKeyLocked):
		return true, nil
	case err != nil, it.then == nil:
		return false, err
	}
	return command.OmitsRetainedHolder(v, it.step.Key, it.then.Value)
}

// dependsOnHistory reports whether readLastChange can change the result of conflictOf.
func (r *run) dependsOnHistory(it *item) bool {
	switch {
	case it.now == nil:
		return it.current || (!r.Force && it.last != nil)
	case r.Force, it.last != nil, it.step.Index == r.Mistake, r.Who == (command.UUID{}):
		return false
	}
	return !r.Sparse || it.step.Author == nil // a sparse Past comes from this history, authors included
}

// readLastChange attributes the step to the key's last change up to Index.
func (r *run) readLastChange(v command.View, it *item) error {
	err := v.KeyHistory(it.step.Key, func(ch command.Change) bool {
		if ch.At.Revision <= r.Index {
			it.attribute(&ch)
		} else if it.current && it.now == nil {
			it.deletedSince = true
		}
		return ch.At.Revision > r.Index
	})
	if errors.Is(err, command.ErrHistoryAway) {
		return nil
	}
	return err
}

// conflictOf returns the reason why the undo must not overwrite the key's last change, or "".
func (r *run) conflictOf(it *item) string {
	switch s := &it.step; {
	case it.now != nil && it.now.Session != "":
		return command.ConflictLocked
	case it.deletedSince, it.now != nil && it.now.ModifyRevision > r.Index:
		return command.ConflictMeanwhile
	case s.Violation != nil:
		return command.ConflictSchema
	case r.Force:
	case it.last != nil:
		if !it.intact || s.Index != it.last.At.Revision {
			return command.ConflictOthers
		}
	case it.now == nil, s.Index == r.Mistake: // recreating a key overwrites nothing
	case r.Who == (command.UUID{}) || s.Author == nil || !r.isOwn(s.Author.Accessor):
		return command.ConflictOthers
	}
	return ""
}

// isOwn reports whether accessor is the request's token, or a token from another login of the same workload.
func (r *Request) isOwn(accessor command.UUID) bool {
	return accessor == r.Who || (r.Login && accessor.SameWorkload(r.Who))
}

// OnlyChange returns the revision that changed the prefix in the range (after, through], if exactly
// one revision did, and 0 otherwise. A user who rolls the prefix back over that range clearly
// intends to undo that revision, so the undo may overwrite its writes regardless of their author.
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
