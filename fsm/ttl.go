package fsm

import (
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
)

// expire applies a command.Expire. The leader has chosen the deadlines from an earlier state, so
// a key may have been renewed or deleted since.
func expire(b *store.Batch, c *command.Expire) error {
	b.By(command.ExpiryAuthor)
	for _, d := range c.Deadlines {
		current, err := b.HasDeadline(d)
		if current && uint64(d.At) <= now(b) {
			err = expireKey(b, d)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// expireKey handles a deadline that has passed.
func expireKey(b *store.Batch, d command.Deadline) error {
	mirrors, err := b.Mirrors()
	if err != nil {
		return err
	}
	mirrored := slices.ContainsFunc(mirrors, func(m command.Mirror) bool { return m.Contains(d.Key) })
	if d.At != 0 && !mirrored {
		return erase(b, d.Key)
	}
	rec, _, err := b.Get(d.Key)
	if err != nil {
		return err
	}
	b.By(nil)
	defer b.By(command.ExpiryAuthor)
	if mirrored {
		// The key got its TTL before a mirror took it over. Only the mirror's source can delete it now.
		return b.Set(d.Key, rec.Value, rec.Flags)
	}
	return b.Renew(d.Key, rec.TTL)
}
