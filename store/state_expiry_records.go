package store

import (
	"encoding/binary"
	"math/bits"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// A key's TTL is part of its record, so it goes wherever the record goes. Its deadline is in two
// system records, so that a renewal neither rewrites the value nor counts as a change of the key:
//
//	spaceExpiry + key                the deadline (8), and the same time on the wall clock (8)
//	spaceExpiryQueue + time + key    empty
//
// Each key with a TTL has exactly one record in the queue. Deadlines are in cluster time, which
// means nothing to another cluster, so snapshot files do not have them. A restore queues each key
// at the time 0 and without the first record, and the leader then starts its TTL.
//
// Once the cluster has used command.ProtocolFleets, two rules let most puts change only the key itself:
//
//   - The first record is omitted if the TTL started with the key's last change, and that change is
//     the first of its revision. Its schema.Header then has the time.
//   - A key that is rewritten or renewed is queued before its deadline (see earlyTime), and is moved to
//     the deadline when it comes due. The flags of the first record hold the difference.
const (
	spaceExpiry      = schema.SystemSpace + "e/"
	spaceExpiryQueue = schema.SystemSpace + "x/"
)

// queuedName returns the name of a record under spaceExpiryQueue. The names sort by time.
func queuedName(d command.Deadline) string {
	var at [8]byte
	binary.BigEndian.PutUint64(at[:], uint64(d.At))
	return spaceExpiryQueue + string(at[:]) + d.Key
}

// parseQueuedName is the inverse of queuedName.
func parseQueuedName(name string) command.Deadline {
	name = name[len(spaceExpiryQueue):]
	return command.Deadline{At: command.Stamp(binary.BigEndian.Uint64([]byte(name[:8]))), Key: name[8:]}
}

// earlyTime rounds a deadline down by less than a quarter of the TTL, so that frequent writes of a key
// leave it at the same place in the queue. Each key has its own offset, so that keys do not all come
// due at once. The result locates stored records, and must never change.
func earlyTime(key string, deadline command.Stamp, ttl time.Duration) command.Stamp {
	period := max(uint64(ttl)/4, 1)
	offset, _ := bits.Mul64(uint64(bytesutil.CRC32C(0, schema.BytesOf(key)))<<32, period)
	return deadline - command.Stamp((uint64(deadline)+offset)%period)
}

// expiry is a key's deadline and its place in the queue. It is zero if the TTL has not started.
type expiry struct {
	deadline, queued command.Stamp
	wall             int64 // the deadline in Unix nanoseconds
	stored           bool  // the key has a record under spaceExpiry
}

// storedExpiry decodes a record under spaceExpiry.
func storedExpiry(rec *command.Record) expiry {
	deadline := command.Stamp(binary.BigEndian.Uint64(rec.Value))
	return expiry{deadline: deadline, queued: deadline - command.Stamp(rec.Flags), wall: int64(binary.BigEndian.Uint64(rec.Value[8:])), stored: true}
}

// encode returns the value and the flags of a record under spaceExpiry.
func (e expiry) encode() (value []byte, flags uint64) {
	value = binary.BigEndian.AppendUint64(make([]byte, 0, 16), uint64(e.deadline))
	return binary.BigEndian.AppendUint64(value, uint64(e.wall)), uint64(e.deadline - e.queued)
}

// impliedExpiry returns the expiry of a key that has no record under spaceExpiry, given its last change.
func impliedExpiry(c *schema.Change) expiry {
	if c.At.K != 0 || c.Rec.TTL == 0 {
		return expiry{}
	}
	h := c.Header()
	if h.Wall == 0 { // the change was restored
		return expiry{}
	}
	e := expiry{deadline: h.Stamp + command.Stamp(c.Rec.TTL), wall: h.Wall + int64(c.Rec.TTL)}
	// Many keys are written only once, so a new key is queued at its deadline.
	e.queued = e.deadline
	if c.Rec.CreateRevision != c.At.Rev {
		e.queued = earlyTime(c.Rec.Key, e.deadline, c.Rec.TTL)
	}
	return e
}

// expiryAt returns the expiry of an existing key, whose last change is l, in the state with the metadata m.
func (o *overlay) expiryAt(m *schema.Meta, key string, l located) (expiry, error) {
	name := spaceExpiry + key
	switch at, ok, err := o.find(name, false); {
	case err != nil:
		return expiry{}, err
	case ok && !at.deleted:
		return o.readExpiry(name, at)
	}
	return o.impliedExpiryAt(m, key, l)
}

// readExpiry reads the record under spaceExpiry that has the given name and the last change l.
func (o *overlay) readExpiry(name string, l located) (expiry, error) {
	rec, err := o.peek(name, l)
	if err != nil {
		return expiry{}, err
	}
	return storedExpiry(&rec), nil
}

// impliedExpiryAt is like expiryAt, for a key that has no record under spaceExpiry.
func (o *overlay) impliedExpiryAt(m *schema.Meta, key string, l located) (expiry, error) {
	switch {
	case m.Protocol < command.ProtocolFleets || l.at.K != 0:
		return expiry{}, nil
	case l.change != nil:
		return impliedExpiry(l.change), nil
	}
	var c schema.Change
	if err := o.load(l.at, key, &c); err != nil {
		return expiry{}, err
	}
	return impliedExpiry(&c), nil
}

// deadlineSlack is how far cluster time may fall behind the wall clock before the displayed deadlines move.
const deadlineSlack = 2 * time.Second

// wallTime returns the wall-clock time of the deadline, or the zero time if there is none. Cluster time stands
// still while all voters are stopped, so the time may have become later than the one that was stored.
func (e expiry) wallTime(now *schema.Meta) time.Time {
	if e.deadline == 0 {
		return time.Time{}
	}
	stored, current := time.Unix(0, e.wall), time.Unix(0, now.Wall).Add(time.Duration(e.deadline)-time.Duration(now.Stamp))
	if current.Sub(stored) > deadlineSlack {
		return current.Truncate(time.Second).UTC()
	}
	return stored.UTC()
}
