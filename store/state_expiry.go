package store

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
)

// SetExpiring is like Set, but gives the key a TTL, which starts now.
func (b *Batch) SetExpiring(key string, value []byte, flags uint64, ttl time.Duration) error {
	l, ok, err := b.lookupKey(key)
	rec, same := command.Record{Key: key, CreateRevision: b.NextRevision()}, false
	if err == nil && ok && !l.deleted {
		rec, same, err = b.replaced(key, l, value, flags)
	}
	if err != nil {
		return b.fail(err)
	}
	if same && rec.TTL == ttl {
		return b.Renew(key, ttl)
	}
	hadTTL := rec.TTL != 0
	rec.Value, rec.Flags, rec.TTL = value, flags, ttl
	if !b.HasUsedProtocol(command.ProtocolFleets) || len(b.pending()) > 0 || b.meta.Wall == 0 { // see impliedExpiry
		b.Put(rec)
		return b.Renew(key, ttl)
	}
	if b.rejectKey(key) {
		return b.err
	}
	next := impliedExpiry(b.putAt(rec, l, ok))
	if !hadTTL {
		b.enqueue(key, next)
		return b.err
	}
	old, err := b.expiryAt(&b.meta, key, l)
	if b.fail(err) == nil && old.queued != next.queued {
		b.unqueue(key, b.ifStarted(key, old))
		b.enqueue(key, next)
	}
	if old.stored {
		b.Delete(spaceExpiry + key)
	}
	return b.err
}

// Renew sets the deadline of key, whose record must have a TTL, to the given time from now.
func (b *Batch) Renew(key string, ttl time.Duration) error {
	old, next := b.expiryOf(key), expiry{deadline: b.meta.Stamp + command.Stamp(ttl), wall: b.meta.Wall + int64(ttl)}
	early := b.HasUsedProtocol(command.ProtocolFleets) && old.deadline > b.meta.Stamp
	next.queued = next.deadline
	if early {
		next.queued = earlyTime(key, next.deadline, ttl)
	}
	if !early || old.queued != next.queued {
		b.unqueue(key, old)
		b.enqueue(key, next)
	}
	b.storeExpiry(key, next)
	return b.err
}

// RenewAll starts the TTLs of all keys in the scope again.
func (b *Batch) RenewAll(s command.Scope) error {
	var keys []string
	if err := b.ScanKeys(spaceExpiryQueue, func(name string) bool {
		if key := parseQueuedName(name).Key; s.Contains(key) {
			keys = append(keys, key)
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

// ReachDeadline reports whether d is still in the queue and the deadline of its key has passed. If only
// the time of d has passed, it queues the key again, at its deadline.
func (b *Batch) ReachDeadline(d command.Deadline) (bool, error) {
	if d.At > b.meta.Stamp || !b.isQueued(d) {
		return false, b.err
	}
	e := b.expiryOf(d.Key)
	if e.deadline <= b.meta.Stamp {
		return b.err == nil, b.err
	}
	defer b.By(b.author)
	b.By(nil)
	b.unqueue(d.Key, e)
	e.queued = e.deadline
	b.enqueue(d.Key, e)
	b.storeExpiry(d.Key, e)
	return false, b.err
}

// Expires returns the wall-clock time at which key expires, or the zero time if it has no deadline.
func (b *Batch) Expires(key string) (time.Time, error) {
	e := b.expiryOf(key)
	return e.wallTime(&b.meta), b.err
}

// carryDeadline keeps or deletes the deadline of key after a write that does not start a TTL. l is the
// key's previous change.
func (b *Batch) carryDeadline(key string, l located, keep bool) {
	cannotHaveTTL := b.meta.Protocol < command.ProtocolExpiry || (l.change == nil && !l.stored.HasMore)
	if cannotHaveTTL || (keep && l.at.K != 0) {
		return
	}
	if old, err := b.peek(key, l); b.fail(err) != nil || old.TTL == 0 {
		return
	}
	e, err := b.expiryAt(&b.meta, key, l)
	if b.fail(err) != nil {
		return
	}
	e = b.ifStarted(key, e)
	if !keep {
		b.unqueue(key, e)
		b.Delete(spaceExpiry + key)
	} else if !e.stored && e.deadline != 0 {
		b.storeExpiry(key, e)
	}
}

// expiryOf returns the current expiry of key. Like the methods below, it leaves any error in b.err.
func (b *Batch) expiryOf(key string) (e expiry) {
	l, ok, err := b.lookupKey(key)
	if err == nil && ok && !l.deleted {
		e, err = b.expiryAt(&b.meta, key, l)
	}
	_ = b.fail(err)
	return b.ifStarted(key, e)
}

// ifStarted returns e, or the zero expiry if the change that implies e has not started the TTL. That is a
// Put whose Renew is still to come, or a change of a restored key that is still queued at the time 0.
func (b *Batch) ifStarted(key string, e expiry) expiry {
	if e.stored || (e.deadline != 0 && b.isQueued(command.Deadline{At: e.queued, Key: key})) {
		return e
	}
	return expiry{}
}

func (b *Batch) isQueued(d command.Deadline) bool {
	_, ok, _ := b.Modified(queuedName(d))
	return ok
}

func (b *Batch) enqueue(key string, e expiry) {
	b.Put(command.Record{Key: queuedName(command.Deadline{At: e.queued, Key: key}), CreateRevision: b.NextRevision()})
}

func (b *Batch) unqueue(key string, e expiry) {
	b.Delete(queuedName(command.Deadline{At: e.queued, Key: key}))
}

func (b *Batch) storeExpiry(key string, e expiry) {
	value, flags := e.encode()
	_ = b.Set(spaceExpiry+key, value, flags)
}

// cachedExpiry, followed by a key, names the key's expiry in the read cache, whether it is stored or implied.
const cachedExpiry = schema.SystemSpace + "e:"

// addExpiry sets the Expires field of rec, which must be the current record of a key with a TTL. It calls
// read unless the cache, which may be nil, has the key's expiry.
func (v *View) addExpiry(rec *command.Record, cache *statefile.ReadCache, read func() (expiry, error)) error {
	m := &v.version.meta
	if cache == nil || v.buffered(rec.Key) != nil || v.buffered(spaceExpiry+rec.Key) != nil {
		cache = nil
	} else if cached, ok := cache.Get(cachedExpiry + rec.Key); ok {
		rec.Expires = storedExpiry(&cached).wallTime(m)
		return nil
	}
	e, err := read()
	rec.Expires = e.wallTime(m)
	if err == nil && cache != nil {
		value, flags := e.encode()
		cache.Add(command.Record{Key: cachedExpiry + rec.Key, Value: value, Flags: flags})
	}
	return err
}

// Deadlines calls fn for each key that has a TTL, with the time at which it is queued, earliest first,
// until fn returns false. That time is never after the key's deadline.
func (s *State) Deadlines(fn func(command.Deadline) bool) error {
	if s.current.Load().meta.Protocol < command.ProtocolExpiry {
		return nil
	}
	v, err := s.view()
	if err != nil {
		return err
	}
	defer v.Close()
	return v.ScanKeys(spaceExpiryQueue, "", func(name string, _ uint64) bool {
		return fn(parseQueuedName(name))
	})
}
