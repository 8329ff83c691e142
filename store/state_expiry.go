package store

import (
	"encoding/binary"
	"errors"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// A key's TTL is part of its record, so it goes wherever the record goes. Its deadline is in two
// system records, so that a renewal neither rewrites the value nor counts as a change of the key:
//
//	spaceExpiry + key                    the deadline (8), and the same time on the wall clock (8)
//	spaceExpiryQueue + deadline + key    empty
//
// Each key with a TTL has exactly one record in the queue. Deadlines are in cluster time, which
// means nothing to another cluster, so snapshot files do not have them. A restore queues each key
// with the deadline 0 and without the first record, and the leader then starts its TTL.
const (
	spaceExpiry      = schema.SystemSpace + "e/"
	spaceExpiryQueue = schema.SystemSpace + "x/"
)

// queuedName returns the name of a record under spaceExpiryQueue. The names sort by time.
func queuedName(d command.Deadline) string {
	return string(binary.BigEndian.AppendUint64([]byte(spaceExpiryQueue), uint64(d.At))) + d.Key
}

// Renew sets the deadline of key, whose record must have a TTL, to the given time from now.
func (b *Batch) Renew(key string, ttl time.Duration) error {
	b.unqueue(key)
	d := command.Deadline{At: b.meta.Stamp + command.Stamp(ttl), Key: key}
	value := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(d.At)), uint64(b.meta.Wall+int64(ttl)))
	b.Put(command.Record{Key: queuedName(d), CreateRevision: b.NextRevision()})
	return b.Set(spaceExpiry+key, value, 0)
}

// RenewAll starts the TTLs of all keys in the scope again.
func (b *Batch) RenewAll(s command.Scope) error {
	var keys []string
	if err := b.ScanKeys(spaceExpiry+s.Prefix, func(name string) bool {
		if key := name[len(spaceExpiry):]; s.Contains(key) {
			keys = append(keys, strings.Clone(key))
		}
		return true
	}); err != nil {
		return err
	}
	for _, key := range keys {
		rec, _, err := b.Get(key)
		if err == nil {
			err = b.Renew(key, rec.TTL)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// unqueue deletes the record of key from the queue, if it has one.
func (b *Batch) unqueue(key string) {
	d := command.Deadline{Key: key}
	if rec, ok, _ := b.Get(spaceExpiry + key); ok { // after an error, Delete does nothing
		d.At = command.Stamp(binary.BigEndian.Uint64(rec.Value))
	}
	b.Delete(queuedName(d))
}

// endTTL is called when the record l of key has been deleted, or replaced by one without a TTL. It
// deletes the key's deadline, if it had one.
func (b *Batch) endTTL(key string, l located) {
	if b.meta.Level < command.LevelExpiry || l.change == nil && !l.stored.HasMore {
		return
	}
	if old, err := b.peek(key, l); b.fail(err) == nil && old.TTL != 0 {
		b.unqueue(key)
		b.Delete(spaceExpiry + key)
	}
}

// HasDeadline reports whether d is still the deadline of its key.
func (b *Batch) HasDeadline(d command.Deadline) (bool, error) {
	_, ok, err := b.Modified(queuedName(d))
	return ok, err
}

// Expires returns the wall-clock time at which key expires, or the zero time if it has no deadline.
func (b *Batch) Expires(key string) (time.Time, error) {
	rec, ok, err := b.Get(spaceExpiry + key)
	if !ok {
		return time.Time{}, err
	}
	return wallOfDeadline(rec.Value, &b.meta), nil
}

// deadlineSlack is how far cluster time may fall behind the wall clock before the displayed deadlines move.
const deadlineSlack = 2 * time.Second

// wallOfDeadline decodes the wall-clock time of a deadline. Cluster time stands still while all voters
// are stopped, so the time may have become later than the one that was stored.
func wallOfDeadline(value []byte, now *schema.Meta) time.Time {
	left := time.Duration(binary.BigEndian.Uint64(value)) - time.Duration(now.Stamp)
	stored, current := time.Unix(0, int64(binary.BigEndian.Uint64(value[8:]))), time.Unix(0, now.Wall).Add(left)
	if current.Sub(stored) > deadlineSlack {
		return current.Truncate(time.Second).UTC()
	}
	return stored.UTC()
}

// addExpiry sets the Expires field of rec, which must be the current record of its key.
func (v *View) addExpiry(rec *command.Record) error {
	if rec.TTL == 0 {
		return nil
	}
	deadline, err := v.get(spaceExpiry + rec.Key)
	if err == nil {
		rec.Expires = wallOfDeadline(deadline.Value, &v.version.meta)
	} else if errors.Is(err, command.ErrKeyNotFound) {
		err = nil
	}
	return err
}

// Deadlines calls fn for the deadline of each key that has a TTL, earliest first, until fn returns
// false.
func (s *State) Deadlines(fn func(command.Deadline) bool) error {
	if s.current.Load().meta.Level < command.LevelExpiry {
		return nil
	}
	v, err := s.view()
	if err != nil {
		return err
	}
	defer v.Close()
	return v.ScanKeys(spaceExpiryQueue, "", func(name string, _ uint64) bool {
		name = name[len(spaceExpiryQueue):]
		return fn(command.Deadline{At: command.Stamp(binary.BigEndian.Uint64([]byte(name[:8]))), Key: name[8:]})
	})
}
