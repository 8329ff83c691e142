package request

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// enforceLockPause refuses w if it acquires or relies on a lock that is in doubt, because of a command.LockPause
// or during the wait for the witnesses of a rollback. If w may proceed, it first makes sure that later pauses
// cover the sessions of w. It also refuses to confirm a lost lock to a retry; see replayUnconfirmed.
func (wg *WriteGate) enforceLockPause(ctx context.Context, w groupcommit.Write) (res command.Result, refused bool, err error) {
	conditional, err := wg.examineReleases(w.Command)
	if err != nil || !conditional && !usesLocks(w.Command) {
		return res, false, err
	}
	clock := wg.cluster.Tenure()
	if clock == nil { // the entry with the pause may not be applied yet
		return res, false, command.ErrNotLeader
	}
	if !wg.continuesAfterCleanStop(w.Command) && !wg.witnesses.awaitWitnesses(ctx) {
		if wg.cluster.Tenure() != clock {
			return res, false, command.ErrNotLeader
		}
		return res, true, command.ErrLocksUndecided
	}
	var left, giveUp time.Duration
	var expired []command.TxnError
	var acquired map[string]string
	repeated, lost := core.HasResultOf(wg.state, w.Once), false
	if repeated {
		acquired = core.AcquiredLocks(w.Command)
	}
	p, err := wg.UpdateLockPause(func(view command.View, p *command.LockPause) bool {
		now := clock.Now()
		if MaintainLockPause(view, p, now) {
			return true
		}
		left, giveUp, expired = examineLocks(view, w.Command, p, now)
		for key, session := range acquired {
			rec, _ := view.Get(key) // a lock that cannot be read is not confirmed
			lost = lost || rec.Session != session
		}
		return false
	})
	switch refused = left > 0 || len(expired) > 0; {
	case err != nil:
		return res, false, err
	case repeated && len(acquired) == 0:
		refused = false
	case lost, refused && repeated && w.Command.Kind() == command.KindTxn:
		refused = true
		res, err = wg.replayUnconfirmed(ctx, w)
	case refused:
		res, err = wg.refuseLock(w.Command, left, expired)
	case giveUp > max(p.Recent, command.MinLockPause):
		err = wg.recordGiveUpTime(ctx, giveUp, clock.Now())
	}
	return res, refused, err
}

// continuesAfterCleanStop reports whether c need not wait for witnesses, because it gives no lock a new holder, this
// node was stopped cleanly, and nothing points to a rollback so far.
func (wg *WriteGate) continuesAfterCleanStop(c command.Command) bool {
	if wg.witnesses.IsSettled() || wg.witnesses.suspectsRollback() || !wg.state.WasClosed() {
		return false
	}
	view, err := wg.state.View()
	if err != nil {
		return false
	}
	defer view.Close()
	for op := range command.Ops(c) {
		if listsHolders(&op) && addsHolder(view, op.Key, op.Value) {
			return false
		}
		if op.Verb == command.VerbLock {
			rec, _ := view.Get(op.Key) // a key that cannot be read has no holder
			if unclaimed, err := view.Unclaimed(op.Key); err != nil || unclaimed || rec.Session != op.Session {
				return false
			}
		}
	}
	return true
}

// replayUnconfirmed returns the stored result of w, whose lock is lost or in doubt, unless that result would
// confirm the lock. It proposes w without its ID, or else the sender could take the result from its own replica.
func (wg *WriteGate) replayUnconfirmed(ctx context.Context, w groupcommit.Write) (command.Result, error) {
	p, _, err := command.DecodeProposal(w.Encoded)
	if err != nil {
		return command.Result{}, err
	}
	p.ID = command.ID{}
	w.Encoded = command.AppendProposal(nil, &p)
	before := wg.state.Revision()
	res, err := wg.submitEvenIfFull(ctx, w)
	switch {
	case err != nil || !res.OK:
	case res.Revision > before: // the stored result had expired, so make the sender retry, which examines the new one
		return command.Result{}, command.ErrNotLeader
	case w.Command.Kind() == command.KindTxn:
		res.Txn, res.Err = nil, command.ErrLockUnconfirmed.With("the transaction was committed at revision %d, but its lock may no longer be held", res.Revision)
	default:
		res.OK = false
	}
	return res, err
}

// examineReleases ends the pauses of the lost locks that their holders release with c. It reports whether a
// release is the condition of a write, or c is a withdrawal, which releases no lock but may confirm one.
func (wg *WriteGate) examineReleases(c command.Command) (conditional bool, err error) {
	if c != nil && c.Kind() == command.KindWithdraw {
		return true, nil
	}
	for op := range command.Ops(c) {
		if op.Verb != command.VerbUnlock || op.Session == "" {
			continue
		}
		key, session, value := op.Key, op.Session, op.Value
		if _, err := wg.UpdateLockPause(func(view command.View, p *command.LockPause) bool {
			conditional = conditional || writesWithRelease(view, c, key, value)
			before := len(p.Keys)
			p.Keys = slices.DeleteFunc(p.Keys, func(k command.PausedKeys) bool { return k.Holder == session && string(k.Key) == key })
			return len(p.Keys) < before
		}); err != nil {
			return false, err
		}
	}
	return conditional, nil
}

// writesWithRelease reports whether c, which releases key with the given value, does more than give up locks.
func writesWithRelease(view command.View, c command.Command, key string, value []byte) bool {
	if c.Kind() == command.KindWithdraw { // its result confirms the lock
		return true
	}
	for op := range command.Ops(c) {
		if op.Verb.Writes() && op.Verb != command.VerbUnlock && !listsHolders(&op) && (op.Key != key || op.Verb.Puts() || op.Verb.IsTree()) {
			return true
		}
	}
	current, _ := view.Get(key) // the state machine reports this error
	return len(value) > 0 && !bytes.Equal(value, current.Value)
}

// usesLocks reports whether c acquires or checks a lock, or writes the list of a semaphore's holders.
func usesLocks(c command.Command) bool {
	for op := range command.Ops(c) {
		if op.Verb == command.VerbLock || op.ChecksHolder() || listsHolders(&op) {
			return true
		}
	}
	return false
}

func listsHolders(op *command.TxnOp) bool {
	return (op.Verb == command.VerbSet || op.Verb == command.VerbCAS) && strings.HasSuffix(op.Key, command.SemaphoreSuffix)
}

// examineLocks returns for how long p keeps c from using its locks and semaphores, the longest Session.GiveUpTime
// of the sessions that would acquire locks, and the operations that rely on a holder that p expires.
func examineLocks(view command.View, c command.Command, p *command.LockPause, now command.Stamp) (left, giveUp time.Duration, expired []command.TxnError) {
	i := -1
	for op := range command.Ops(c) {
		i++
		rest := time.Duration(p.End(op.Key) - now)
		if rest > left && listsHolders(&op) && addsHolder(view, op.Key, op.Value) {
			left = rest
		}
		if op.Verb != command.VerbLock && op.Verb != command.VerbCheckSession && (op.Verb != command.VerbUnlock || !writesWithRelease(view, c, op.Key, op.Value)) {
			continue
		}
		s, _ := view.Session(op.Session) // the state machine rejects a session that it cannot find
		if op.Verb == command.VerbLock {
			left, giveUp = max(left, rest), max(giveUp, s.GiveUpTime())
		}
		if rec, _ := view.Get(op.Key); rec.Session == op.Session && op.Session != "" {
			if left = max(left, rest); rec.Semaphore() != "" {
				left = max(left, time.Duration(p.End(rec.Semaphore())-now))
			}
			if p.Expires(s) {
				expired = append(expired, command.TxnError{Op: i, What: fmt.Sprintf("failed session check for key %q, session %q was invalidated by a recovery", op.Key, op.Session)})
			}
		}
	}
	return left, giveUp, expired
}

// addsHolder reports whether a new list of a semaphore's holders may name a contender that the current one
// does not. Such a contender has locked its own key earlier, so a pause of locks alone would not stop it.
func addsHolder(view command.View, key string, list []byte) (adds bool) {
	current, _ := view.Get(key)                  // a list that cannot be read counts as empty
	var consul struct{ Holders map[string]bool } // this format also names the contenders that a recovery has lost
	_ = json.Unmarshal(list, &consul)
	for session := range consul.Holders {
		if !bytes.Contains(current.Value, []byte(session)) {
			return true
		}
	}
	err := view.Locks(strings.TrimSuffix(key, command.SemaphoreSuffix)+"/", func(_, session string) bool {
		adds = bytes.Contains(list, []byte(session)) && !bytes.Contains(current.Value, []byte(session))
		return !adds
	})
	return adds || err != nil
}

// refuseLock returns the outcome of c, given the results of examineLocks. It is never a plain false, which would
// mean that another session has the lock.
func (wg *WriteGate) refuseLock(c command.Command, left time.Duration, expired []command.TxnError) (command.Result, error) {
	switch put, _ := c.(*command.Put); {
	case len(expired) > 0 && c.Kind() == command.KindTxn:
		return command.Result{Revision: wg.state.Revision(), Txn: &command.TxnResult{Errors: expired}}, nil
	case len(expired) > 0 && put != nil:
		return command.Result{Err: command.ErrInvalidSession.With("%q", put.Session)}, nil
	case left == 0:
		return command.Result{}, command.ErrSessionNotFound
	}
	return command.Result{}, command.ErrBusy.With("%s", command.DescribeLockPause(left)).Because(command.ReasonLocksPaused)
}
