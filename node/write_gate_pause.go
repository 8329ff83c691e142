package node

import (
	"bytes"
	"context"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/groupcommit"
)

// lockPauseLeft returns for how long a command.LockPause, or the wait for the witnesses of a
// rollback, still keeps w from being committed. If w may proceed, it first makes sure that later pauses
// cover the sessions of w.
func (wg *writeGate) lockPauseLeft(ctx context.Context, w groupcommit.Write) (time.Duration, error) {
	if !mayAcquire(w.Command) {
		return 0, nil
	}
	clock := wg.cluster.tenure()
	if clock == nil { // the entry with the pause may not be applied yet
		return 0, command.ErrNotLeader
	}
	heard := wg.rollbacks.awaitWitnesses(ctx)
	var awaited command.Stamp
	if !heard {
		awaited = clock.now() + command.Stamp(max(witnessWait-wg.cluster.serviceTime(), time.Second))
	}
	clock.witnessesAwaitedUntil.Store(int64(awaited))
	var left, giveUp time.Duration
	p, err := wg.updateLockPause(func(view command.View, p *command.LockPause) bool {
		now := clock.now()
		if maintainLockPause(view, p, now) {
			return true
		}
		p.Until = max(p.Until, awaited)
		left, giveUp = examineLocks(view, w.Command, p, now)
		return false
	})
	switch {
	case err != nil, left > 0 && wg.hasResultOf(w.Once):
		return 0, err
	case left == 0 && giveUp > max(p.Recent, command.MinLockPause):
		return 0, wg.recordGiveUpTime(ctx, giveUp, clock.now())
	}
	return left, nil
}

// mayAcquire reports whether c acquires a lock or writes the list of a semaphore's holders.
func mayAcquire(c command.Command) bool {
	for op := range command.Ops(c) {
		if op.Verb == command.VerbLock || listsHolders(&op) {
			return true
		}
	}
	return false
}

func listsHolders(op *command.TxnOp) bool {
	return (op.Verb == command.VerbSet || op.Verb == command.VerbCAS) && strings.HasSuffix(op.Key, command.SemaphoreSuffix)
}

// examineLocks returns for how long p keeps c from acquiring its locks and semaphores, and the longest
// Session.GiveUpTime of the sessions that would hold the locks.
func examineLocks(view command.View, c command.Command, p *command.LockPause, now command.Stamp) (left, giveUp time.Duration) {
	for op := range command.Ops(c) {
		rest := time.Duration(p.End(op.Key) - now)
		if op.Verb == command.VerbLock {
			s, _ := view.Session(op.Session) // the state machine rejects a session that it cannot find
			left, giveUp = max(left, rest), max(giveUp, s.GiveUpTime())
		} else if rest > left && listsHolders(&op) && addsHolder(view, op.Key, op.Value) {
			left = rest
		}
	}
	return left, giveUp
}

// addsHolder reports whether a new list of a semaphore's holders may name a contender that the current one
// does not. Such a contender has locked its own key earlier, so a pause of locks alone would not stop it.
func addsHolder(view command.View, key string, list []byte) (adds bool) {
	current, _ := view.Get(key) // a list that cannot be read counts as empty
	err := view.Locks(strings.TrimSuffix(key, command.SemaphoreSuffix)+"/", func(_, session string) bool {
		adds = bytes.Contains(list, []byte(session)) && !bytes.Contains(current.Value, []byte(session))
		return !adds
	})
	return adds || err != nil
}

// refuseLock returns the outcome of c during a pause. A single attempt gets false, as it does during a
// lock-delay, because Consul's lock clients give up after an error.
func (wg *writeGate) refuseLock(c command.Command, left time.Duration) (command.Result, error) {
	if lock, ok := c.(*command.Lock); ok && !lock.Wait || c.Kind() == command.KindPut {
		return command.Result{Revision: wg.state.Revision()}, nil
	}
	return command.Result{}, command.ErrBusy.With("%s", command.DescribeLockPause(left))
}
