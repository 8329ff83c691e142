package request

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// enforceLockPause refuses a write that acquires or relies on a lock that is in doubt, because of a command.LockPause
// or during the wait for the witnesses of a disk revert. It also refuses to confirm a lost lock to a retry; see
// replayUnconfirmed.
func (a *admission) enforceLockPause() error {
	a.replays = false
	c := a.w.Command
	conditional, err := a.examineReleases(c)
	if err != nil || (!conditional && !usesLocks(c)) {
		return err
	}

	clock := a.cluster.Tenure()
	if clock == nil { // the entry with the pause may not be applied yet
		return command.ErrNotLeader
	}
	if !a.continuesAfterCleanStop(c) && !a.witnesses.awaitWitnesses(a.ctx) {
		if a.cluster.Tenure() != clock {
			return command.ErrNotLeader
		}
		return command.ErrLocksUndecided
	}

	var left time.Duration
	var expired []command.TxnError
	var acquired map[string]string
	repeated, lost := core.HasResultOf(a.state, a.w.Once), false
	if repeated {
		acquired = core.AcquiredLocks(c)
	}
	_, err = a.UpdateLockPause(func(view command.View, p *command.LockPause) bool {
		now := clock.Now()
		if MaintainLockPause(view, p, now) {
			return true
		}
		left, expired = examineLocks(view, c, p, now)
		for key, session := range acquired {
			rec, _ := view.Get(key) // a lock that cannot be read is not confirmed
			lost = lost || rec.Session != session
		}
		return false
	})

	switch refused := left > 0 || len(expired) > 0; {
	case err != nil, repeated && len(acquired) == 0:
		return err
	case lost, refused && repeated && c.Kind() == command.KindTxn:
		return a.replayUnconfirmed()
	case refused:
		return a.refuseLock(c, left, expired)
	}
	return nil
}

// continuesAfterCleanStop reports whether c need not wait for witnesses, because it gives no lock a new holder, this
// node was stopped cleanly, and nothing points to a disk revert so far.
func (wg *WriteGate) continuesAfterCleanStop(c command.Command) bool {
	if wg.witnesses.IsWaitOver() || wg.witnesses.suspectsLostWrites() || !wg.state.WasClosed() {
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

// replayUnconfirmed prepares the repetition of a write whose lock is lost or in doubt for withholdLostLock. It
// removes the ID from the proposal, or else the sender could take the stored result from its own replica.
func (a *admission) replayUnconfirmed() error {
	p, _, err := command.DecodeProposal(a.w.Encoded)
	if err != nil {
		return err
	}
	p.ID = command.ID{}
	a.w.Encoded = command.AppendProposal(nil, &p)
	a.replays, a.replaysAfter = true, a.state.Revision()
	return nil
}

// withholdLostLock changes the stored result that a write has got after replayUnconfirmed, if it would confirm the lock.
func (a *admission) withholdLostLock() error {
	switch res := &a.result; {
	case !a.replays || !res.OK:
	case res.Revision > a.replaysAfter: // the stored result had expired, so make the sender retry, which examines the new one
		*res = command.Result{}
		return command.ErrNotLeader
	case a.w.Command.Kind() == command.KindTxn:
		res.Txn, res.Err = nil, command.ErrLockUnconfirmed.With("the transaction was committed at revision %d, but its lock may no longer be held",
			res.Revision)
	default:
		res.OK = false
	}
	return nil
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
		writesData := op.Verb.Writes() && op.Verb != command.VerbUnlock && !listsHolders(&op)
		if writesData && (op.Key != key || op.Verb.Puts() || op.Verb.IsTree()) {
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

// examineLocks returns for how long p keeps c from using its locks and semaphores, and the operations that rely on
// a holder that p expires.
func examineLocks(view command.View, c command.Command, p *command.LockPause, now command.Stamp) (left time.Duration, expired []command.TxnError) {
	i := -1
	for op := range command.Ops(c) {
		i++
		rest := time.Duration(p.End(op.Key) - now)
		if rest > left && listsHolders(&op) && addsHolder(view, op.Key, op.Value) {
			left = rest
		}
		if op.Verb != command.VerbLock && op.Verb != command.VerbCheckSession &&
			(op.Verb != command.VerbUnlock || !writesWithRelease(view, c, op.Key, op.Value)) {
			continue
		}
		s, _ := view.Session(op.Session) // the state machine rejects a session that it cannot find
		if op.Verb == command.VerbLock {
			left = max(left, rest)
		}
		if rec, _ := view.Get(op.Key); rec.Session == op.Session && op.Session != "" {
			left = max(left, rest)
			if rec.Semaphore() != "" {
				left = max(left, time.Duration(p.End(rec.Semaphore())-now))
			}
			if p.Expires(s) {
				expired = append(expired, command.TxnError{
					Op:   i,
					What: fmt.Sprintf("failed session check for key %q, session %q was invalidated by a recovery", op.Key, op.Session),
				})
			}
		}
	}
	return left, expired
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

// refuseLock returns the refusal of c, given the results of examineLocks. It is never a plain false, which would
// mean that another session has the lock.
func (wg *WriteGate) refuseLock(c command.Command, left time.Duration, expired []command.TxnError) error {
	switch put, _ := c.(*command.Put); {
	case len(expired) > 0 && c.Kind() == command.KindTxn:
		return &refusal{result: command.Result{Revision: wg.state.Revision(), Txn: &command.TxnResult{Errors: expired}}}
	case len(expired) > 0 && put != nil:
		return Refuse(command.ErrInvalidSession.With("%q", put.Session))
	case left == 0:
		return command.ErrSessionNotFound
	}
	return command.ErrBusy.With("%s", command.DescribeLockPause(left)).Because(command.ReasonLocksPaused)
}
