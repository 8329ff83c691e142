package fsm

import (
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
)

// expire applies a command.Expire. The leader has chosen the deadlines from an earlier state, so
// a key may have been renewed or deleted since.
func expire(b *store.Batch, c *command.Expire) error {
	pause, err := lockPause(b)
	if err != nil {
		return err
	}
	b.By(command.ExpiryAuthor)
	for _, d := range c.Deadlines {
		passed, err := b.ReachDeadline(d)
		if passed {
			err = expireKey(b, d, &pause)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// expireKey handles a deadline that has passed.
func expireKey(b *store.Batch, d command.Deadline, pause *command.LockPause) error {
	mirrors, err := b.Mirrors()
	if err != nil {
		return err
	}
	mirrored := slices.ContainsFunc(mirrors, func(m command.Mirror) bool { return m.Contains(d.Key) })
	if d.At != 0 && !mirrored {
		return expireOrPostpone(b, d.Key, pause)
	}
	rec, _, err := b.Get(d.Key)
	if err != nil {
		return err
	}
	b.By(nil)
	defer b.By(command.ExpiryAuthor)
	// Only a mirror's source can delete a mirrored key, because renewals there are not mirrored.
	if mirrored && !mirrorsKeepTTLs(b) {
		return b.Set(d.Key, rec.Value, rec.Flags)
	}
	return b.Renew(d.Key, rec.TTL)
}

// reconnectTime is the time that remote nodes get to find a promoted site, before which their clients cannot renew.
const reconnectTime = 30 * time.Second

// expireOrPostpone deletes a key, unless a renewal that was lost in the last recovery would still keep it alive.
func expireOrPostpone(b *store.Batch, key string, pause *command.LockPause) error {
	if since := time.Duration(now(b)) - time.Duration(pause.Jumped); pause.Jumped > 0 && since >= 0 {
		rec, _, err := b.Get(key)
		if err != nil {
			return err
		}
		life := rec.TTL
		if rec.ModifyRevision <= pause.ExpireThrough {
			life = max(life, reconnectTime)
		}
		if since < life {
			return b.Renew(key, life-since)
		}
	}
	return erase(b, key, deletedIndirectly)
}

// mirrorsKeepTTLs reports whether mirrored keys keep their TTLs. Members below command.ProtocolFleets
// remove them. The first transfer with a TTL proves that there are no such members.
func mirrorsKeepTTLs(b *store.Batch) bool { return b.HasUsedProtocol(command.ProtocolFleets) }
