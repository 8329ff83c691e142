package fsm

import (
	"math"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
)

// lockPause returns the last pause, or an empty one if the state machine does not enforce pauses yet.
func lockPause(b *store.Batch) (p command.LockPause, err error) {
	if !protectsHolders(b) {
		return p, nil
	}
	rec, exists, err := b.Get(store.SpaceSettings + command.SettingLockPause)
	if err != nil || !exists {
		return p, err
	}
	return command.DecodeLockPause(rec.Value, b.Cluster().ID), nil
}

// pauseLeft returns for how long a command.LockPause keeps every session from becoming the holder of key.
// The leader refuses requests during a pause too, but a handover is no request, and a pause can enter the
// log just before a request that the leader has admitted.
func pauseLeft(b *store.Batch, key string) (time.Duration, error) {
	switch p, err := lockPause(b); {
	case err != nil:
		return 0, err
	case p.Uncarried: // a restore has emptied the queues, and the leader only admits the locks that it carries over
		return 0, nil
	case p.Length > 0 && p.Until == 0, p.Extension > 0: // the leader has yet to set the end
		return max(p.Length, p.Extension), nil
	default:
		return max(time.Duration(p.End(key))-time.Duration(now(b)), 0), nil
	}
}

// pauseChanged has the leader advance the queues that may be waiting for the end of a pause.
func pauseChanged(b *store.Batch) error {
	if !protectsHolders(b) {
		return nil
	}
	return eachDueQueue(b, math.MaxUint64, math.MaxInt, func(q *queue) error {
		if q.phase == phaseFree {
			q.enter(phaseFree, 0)
			q.save()
		}
		return nil
	})
}
