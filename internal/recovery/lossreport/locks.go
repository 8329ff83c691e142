package lossreport

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// DeletedLocks lists the latest locks whose keys were deleted while they were held. Edges and journals lack the
// records of retained locks, so they must assume that such a delete was not the holder's release.
type DeletedLocks []command.WitnessedLock

// Add appends l. The list is bounded, so that a client that releases many locks by deleting them does not
// fill command.LockPause.Keys, which would pause unrelated keys.
func (d *DeletedLocks) Add(l command.WitnessedLock) {
	*d = append((*d)[max(len(*d)+1-command.MaxPausedKeys/2, 0):], l)
}

// Remove drops the lock on key, which has been acquired again.
func (d *DeletedLocks) Remove(key string) {
	*d = slices.DeleteFunc(*d, func(l command.WitnessedLock) bool { return string(l.Key) == key })
}

// ReportLostLocks calls report with a replica's revision, and the locks that may have been acquired after the revision common.
func ReportLostLocks(ctx context.Context, open func() (command.View, error), common uint64, report func(context.Context, command.Witness) error) error {
	v, err := open()
	if err != nil {
		return err
	}
	w, err := witnessOf(v, common)
	v.Close()
	return cmp.Or(w.Send(ctx, report), err)
}

// witnessOf returns as much as it can read, also with an error.
func witnessOf(v command.View, common uint64) (command.Witness, error) {
	pause, pausedAt, err := command.ReadLockPause(v)
	w := command.Witness{Epoch: v.Cluster().Epoch, Revision: v.Revision()}
	if stamped, ok := v.(interface {
		Stamp() (command.Stamp, time.Time)
	}); ok {
		_, wall := stamped.Stamp()
		w.Wall = wall.UnixNano()
	}

	var locks []command.WitnessedLock
	add := func(key, session string) bool {
		locks = append(locks, command.WitnessedLock{Key: []byte(key), Session: command.Session{ID: strings.Clone(session)}})
		return true
	}
	err = cmp.Or(err, v.Locks("", add))
	held := len(locks)
	err = cmp.Or(err, v.RetainedLocks("", add))

	for i, l := range locks {
		s, missing := v.Session(l.Session.ID)
		l.Session.TTL, l.Session.LockDelay = s.TTL, s.LockDelay
		if i < held {
			rec, failed := v.Get(string(l.Key))
			l.Revision, l.Unknown, err = rec.ModifyRevision, missing != nil, cmp.Or(err, failed)
			if errors.Is(failed, command.ErrCorrupt) {
				l.Revision = w.Revision
			}
		} else {
			l.Revision = v.OldestRevision() // in case the delete is no longer in history
			_ = v.KeyHistory(string(l.Key), func(c command.Change) bool { l.Revision = c.At.Revision; return false })
			if missing != nil { // the session has probably ended, so its lock must not wait for an operator
				l.Session.TTL = command.MinLockPause.String()
			}
		}
		list, _ := v.Get(l.Name()) // a semaphore may have no list yet
		l.NoteAdmission(list)
		if l.Revision > common {
			w.Locks = append(w.Locks, l)
		}
	}

	w.Unreadable = errors.Is(err, command.ErrCorrupt) && w.Revision > common
	// An edge receives the recovered cluster's settings before its keys. A pause with a higher revision than
	// the keys may therefore be the cluster's current pause, which is not lost.
	if common < pausedAt && pausedAt <= w.Revision {
		w.AddPause(pause, pausedAt)
	}
	return w, err
}
