package node

import (
	"context"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/node/groupcommit"
)

// lockPauseLeft returns for how long a command.LockPause, or the wait for the witnesses of a
// rollback, still keeps w from being committed.
func (wg *writeGate) lockPauseLeft(ctx context.Context, w groupcommit.Write) (time.Duration, error) {
	if !acquiresLock(w.Command) {
		return 0, nil
	}
	clock := wg.cluster.tenure()
	if clock == nil { // the entry with the pause may not be applied yet
		return 0, command.ErrNotLeader
	}
	if !wg.rollbacks.awaitWitnesses(ctx) && !wg.hasResultOf(w.Once) {
		left := max(witnessWait-wg.cluster.serviceTime(), time.Second)
		clock.witnessesAwaitedUntil.Store(int64(clock.now()) + int64(left))
		return left, nil
	}
	clock.witnessesAwaitedUntil.Store(0)
	p, err := readLockPause(wg.state)
	if err != nil || p.Length == 0 || wg.hasResultOf(w.Once) {
		return 0, err
	}
	if p.Until == 0 { // the leader that committed a restore has failed
		p.Until = clock.now() + command.Stamp(p.Length)
		if wg.restoring.Load() || wg.submitOwn(setLockPause(p)) != nil {
			return 0, command.ErrNotLeader
		}
	}
	return max(time.Duration(p.Until-clock.now()), 0), nil
}

func readLockPause(state StateReader) (command.LockPause, error) {
	view, err := state.View()
	if err != nil {
		return command.LockPause{}, err
	}
	defer view.Close()
	return command.ReadLockPause(view)
}

func acquiresLock(c command.Command) bool {
	for op := range command.Ops(c) {
		if op.Verb == command.VerbLock {
			return true
		}
	}
	return false
}

// refuseLock returns the outcome of c during a pause. A single attempt gets false, as it does during a
// lock-delay, because Consul's lock clients give up after an error.
func (wg *writeGate) refuseLock(c command.Command, left time.Duration) (command.Result, error) {
	if lock, ok := c.(*command.Lock); ok && !lock.Wait || c.Kind() == command.KindPut {
		return command.Result{Revision: wg.state.Revision()}, nil
	}
	return command.Result{}, command.ErrBusy.With("%s for another %v, because %s", command.LocksPaused, left.Round(time.Second), command.LockPauseReason)
}

func setLockPause(p command.LockPause) command.Command {
	return &command.SettingPut{Name: command.SettingLockPause, Value: bytesutil.MustJSON(p)}
}
