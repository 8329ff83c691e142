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
		current, err := b.HasDeadline(d)
		if current && uint64(d.At) <= now(b) {
			err = expireKey(b, d, pause.Jumped)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// expireKey handles a deadline that has passed. jumped is command.LockPause.Jumped.
func expireKey(b *store.Batch, d command.Deadline, jumped command.Stamp) error {
	mirrors, err := b.Mirrors()
	if err != nil {
		return err
	}
	mirrored := slices.ContainsFunc(mirrors, func(m command.Mirror) bool { return m.Contains(d.Key) })
	if d.At != 0 && !mirrored {
		return expireOrPostpone(b, d.Key, jumped)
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

// expireOrPostpone deletes a key, unless a renewal that was lost at the time jumped would still keep it alive.
func expireOrPostpone(b *store.Batch, key string, jumped command.Stamp) error {
	if since := time.Duration(now(b)) - time.Duration(jumped); jumped > 0 && since >= 0 {
		rec, _, err := b.Get(key)
		if err != nil {
			return err
		}
		if since < rec.TTL {
			return b.Renew(key, rec.TTL-since)
		}
	}
	return erase(b, key, deletedIndirectly)
}

// mirrorsKeepTTLs reports whether mirrored keys keep their TTLs. Members below command.LevelFleets
// remove them. The first transfer with a TTL proves that there are no such members.
func mirrorsKeepTTLs(b *store.Batch) bool { return b.HasUsedLevel(command.LevelFleets) }
