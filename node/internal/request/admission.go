package request

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// stage is a sequence of steps. An admission that must be repeated goes back to the beginning of a stage.
type stage int

const (
	stageContent stage = iota
	stageLocks
	stageCommit
	stages
)

// submit takes a client's write through the leader's steps, in order, and returns its result. A step stops the
// write by returning an error. Nothing was written after any error but command.ErrOutcomeUnknown.
//
// A command.DryRun takes only the steps in admission.dryRun.
//
// Four places can repeat a write, each only if the earlier attempt had no effect:
//
//   - This function repeats steps on the same leader; see retryFrom. Senders treat its reasons
//     as final, and a write that was sent again would be charged to its team again.
//   - Proposer.Propose sends the write to the next leader. Only the sender outlives a leader, and can tell from
//     its own replica whether a write without a response was applied.
//   - The HTTP API repeats a request for a lock while locks are paused. That can take minutes, far longer than
//     a call between nodes may last, and other callers of Propose must learn of the pause at once.
//   - The HTTP API also repeats a write that the leader holds back for exceeding a team's share, for up to a
//     minute; see proposeShared in package http.
func (wg *WriteGate) submit(ctx context.Context, w groupcommit.Write) (res command.Result, err error) {
	if w.DryRun != nil {
		return (&admission{WriteGate: wg, ctx: ctx, w: w}).dryRun()
	}
	if span := wg.tracer.beginCommit(ctx); span != nil {
		defer func() { wg.tracer.endCommit(span, w.Term, res, err) }()
	}
	a := admission{WriteGate: wg, ctx: ctx, w: w}
	steps := [stages][]func() error{
		stageContent: {
			a.awaitSchemas,    // waits until the schemas that precede the write are known
			a.validateValues,  // Steps.Schemas
			a.rememberIfEarly, // keeps a delayed request from creating a session that its client has given up
			a.reserveShares,   // Steps.Shares
			a.revokeIfForeign, // protects the locks of a session that another token destroys
		},
		stageLocks: {
			a.yieldToRestore,   // keeps the locks still while a restore carries them over
			a.enforceLockPause, // refuses to grant or confirm a lock that is in doubt
			a.prepareRecovery,  // pauses locks before a jump of revisions or the release of a mirror
		},
		stageCommit: {
			a.awaitTurn,        // lets large writes, restores and changes of restrictions in one at a time
			a.reserveRoom,      // waits for the disk space that deletes take
			a.commit,           // joins a group commit, which makes the last checks in AdmitWrite
			a.withholdLostLock, // keeps a stored result from confirming a lock that is in doubt
		},
	}
	defer func() { a.endContent(err) }()
	for s, again := stageContent, true; s < stages && again; {
		if err = a.run(s, steps[s]); err == nil {
			s++
		} else {
			s, again = a.retryFrom(s, err)
		}
	}
	if r, ok := err.(*refusal); ok { // the protocol between nodes carries these as results
		return r.result, nil
	}
	return a.result, err
}

// admission is the state of one write in WriteGate.submit. No step may keep a pointer to it, or every write would
// allocate it.
type admission struct {
	*WriteGate
	ctx    context.Context
	w      groupcommit.Write         // as the steps have amended it
	before [stages]groupcommit.Write // w at the beginning of each stage
	result command.Result

	changesSchemas bool // other writes are waiting for this change of schemas
	values, shares Hold

	replays      bool   // the write repeats one whose lock is lost or in doubt
	replaysAfter uint64 // the revision at which replays was set

	treeKeys uint64 // the number of keys that the write deletes by prefix
	endTurn  func() // set while the write has a turn
	room     uint64 // the bytes that the write has taken from the DeleteBudget
}

// run runs the steps of a stage until one fails.
func (a *admission) run(s stage, steps []func() error) error {
	a.before[s] = a.w
	if s == stageCommit {
		defer a.endCommit()
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// retryFrom reports whether the write gets another attempt after a stage has failed with err, and at which stage.
func (a *admission) retryFrom(failed stage, err error) (from stage, again bool) {
	switch {
	case err == errSchemasChanging && failed == stageCommit: // the values were validated against outdated schemas
		a.endContent(err)
		a.before[stageContent].Term = a.w.Term
		a.w = a.before[stageContent]
		return stageContent, true
	case err == errRestoring && failed != stageContent:
		a.w = a.before[stageLocks]
		return stageLocks, !a.w.HasExpired() && core.AwaitRetry(a.ctx) == nil
	}
	return stageCommit, failed == stageCommit && a.exemptIfFull(err)
}

func (a *admission) validateValues() (err error) {
	if a.Steps.Schemas != nil && a.w.SchemaVersion != 0 {
		a.w, a.values, err = a.Steps.Schemas.Admit(a.ctx, a.w)
	}
	return err
}

func (a *admission) reserveShares() (err error) {
	if a.Steps.Shares != nil {
		a.w, a.shares, err = a.Steps.Shares.Admit(a.ctx, a.w)
	}
	return err
}

func (a *admission) commit() (err error) {
	if a.w.Restore != "" {
		a.result, err = a.submitRestore(a.ctx, a.w)
	} else {
		a.result, err = a.group.Submit(a.ctx, a.w)
	}
	return err
}

// endCommit releases the reservations of stageCommit.
func (a *admission) endCommit() {
	if a.room > 0 {
		a.Deletes.done(a.room)
	}
	if a.endTurn != nil {
		a.endTurn()
	}
	a.room, a.endTurn = 0, nil
}

// endContent releases the reservations of stageContent, after the write was applied or has failed with err.
func (a *admission) endContent(err error) {
	if a.shares != nil {
		a.shares.Release(err)
	}
	if hold := a.values; hold != nil { // The next write to a document must see this one.
		a.whenDecided(err, func() { hold.Release(err) })
	}
	if a.changesSchemas {
		gate := a.WriteGate
		gate.whenDecided(err, func() { gate.schemaVersion.Add(1) })
	}
	a.shares, a.values, a.changesSchemas = nil, nil, false
}
