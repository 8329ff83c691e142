package fsm

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store"
)

// A queue is stored in these system records. Integers in values are uvarints.
//
//	SpaceQueues + key                                 phase | missed | deadline | openAt | served
//	SpaceWaiters + key's length (2) + key + ticket (8)  arrived | author's length | author | command.Lock
//	SpaceTickets + session + "/" + key                ticket [| 0 | the value that a claim writes]
//	SpaceDeadlines + deadline (8) + key               empty; exists in every phase except phaseHeld
//
// A ticket is the revision at which a waiter first joined the queue.

// phase is the state of a queue. Its values are stored, so they must not change.
type phase uint8

const (
	phaseHeld phase = iota // the holder's release
	phaseFree              // the deadline, at which the lock is handed over if it is free
	phaseOpen              // the end of an open turn

	phaseUnclaimed phase = store.QueueUnclaimed // the holder's claim, until the deadline
)

// queue is the queue of one lock. It exists from the arrival of its first waiter until the lock is
// free and has no waiters. Its times are in cluster time.
type queue struct {
	b   *store.Batch
	key string
	// created is the revision at which the queue was first saved, or 0 if it does not exist.
	created uint64

	phase    phase
	deadline uint64
	// openAt is the time from which a release begins an open turn. It is 0 until the next handover.
	openAt uint64
	// missed is set if a client outside the queue has failed to lock the key since the last open turn.
	missed bool
	// served is below the tickets of all waiters. It lets a scan skip the records of former waiters.
	served uint64
}

// waiter is one session in a queue.
type waiter struct {
	*command.Lock
	ticket  uint64
	arrived uint64 // in cluster time
	author  []byte
}

func waitersPrefix(key string) string {
	return string(binary.BigEndian.AppendUint16([]byte(store.SpaceWaiters), uint16(len(key)))) + key
}

func waiterName(key string, ticket uint64) string {
	return string(binary.BigEndian.AppendUint64([]byte(waitersPrefix(key)), ticket))
}

func ticketName(session, key string) string { return store.SpaceTickets + session + "/" + key }

// loadQueue returns the queue of the lock on key, which may not exist yet.
func loadQueue(b *store.Batch, key string) (queue, error) {
	q := queue{b: b, key: key}
	rec, ok, err := b.Get(store.SpaceQueues + key)
	if err != nil || !ok {
		return q, err
	}
	f := bytesutil.Fields{Left: rec.Value}
	q.created, q.phase, q.missed = rec.CreateRevision, phase(f.Byte()), f.Byte() == 1
	q.deadline, q.openAt, q.served = f.Uvarint(), f.Uvarint(), f.Uvarint()
	if f.Err() != nil {
		return q, fmt.Errorf("queue of the lock on %q: %w", key, f.Err())
	}
	return q, nil
}

func (q *queue) exists() bool { return q.created != 0 }

func (q *queue) save() {
	if !q.exists() {
		q.created = q.b.NextRevision()
	}
	value := []byte{byte(q.phase), 0}
	if q.missed {
		value[1] = 1
	}
	for _, n := range [...]uint64{q.deadline, q.openAt, q.served} {
		value = binary.AppendUvarint(value, n)
	}
	q.b.Put(command.Record{Key: store.SpaceQueues + q.key, Value: value, CreateRevision: q.created})
}

// delete removes a queue that has no waiters, if it exists.
func (q *queue) delete() {
	if !q.exists() {
		return
	}
	q.enter(phaseHeld, 0)
	q.b.Delete(store.SpaceQueues + q.key)
	q.created = 0
}

// enter begins a phase whose deadline is after the duration d. The caller must save the queue.
func (q *queue) enter(p phase, d time.Duration) {
	if q.phase != phaseHeld {
		q.b.Delete(store.DeadlineName(command.Stamp(q.deadline), q.key))
	}
	q.phase, q.deadline = p, 0
	if p != phaseHeld {
		q.deadline = now(q.b) + uint64(d)
		q.b.Put(command.Record{Key: store.DeadlineName(command.Stamp(q.deadline), q.key), CreateRevision: q.b.NextRevision()})
	}
}

// add puts the session of c into the queue, and reports false if it is already there. A session
// that has missed its turn gets its old place back. The caller must save the queue.
func (q *queue) add(c *command.Lock) (added bool, err error) {
	b := q.b
	ticket, known, err := ticketOf(b, ticketName(c.Session, q.key))
	if err != nil {
		return false, err
	}
	if !known {
		ticket = b.NextRevision()
		b.Put(command.Record{Key: ticketName(c.Session, q.key), Value: binary.AppendUvarint(nil, ticket), CreateRevision: ticket})
	} else if _, waiting, err := b.Modified(waiterName(q.key, ticket)); err != nil || waiting {
		return false, err
	}
	if !q.exists() || ticket <= q.served {
		q.served = ticket - 1
	}
	arrived := now(b)
	if !startsFresh(b, c) {
		arrived -= uint64(command.LockFreshness) // isFresh is also correct if this wraps around
	}
	value := binary.AppendUvarint(binary.AppendUvarint(nil, arrived), uint64(len(b.Author())))
	value = command.Append(append(value, b.Author()...), c)
	b.Put(command.Record{Key: waiterName(q.key, ticket), Value: value, CreateRevision: b.NextRevision()})
	return true, nil
}

// first returns the waiter with the lowest ticket, or false if there is none.
func (q *queue) first() (w waiter, ok bool, err error) {
	if !q.exists() {
		return w, false, nil
	}
	var found command.Record
	if err := q.b.Scan(waitersPrefix(q.key), waiterName(q.key, q.served), func(rec command.Record) bool {
		found, ok = rec, true
		return false
	}); err != nil || !ok {
		return w, false, err
	}
	f := bytesutil.Fields{Left: found.Value}
	w = waiter{ticket: binary.BigEndian.Uint64([]byte(found.Key[len(found.Key)-8:])), arrived: f.Uvarint(), author: f.Bytes()}
	c, _, err := command.Decode(f.Left)
	if w.Lock, ok = c.(*command.Lock); !ok {
		return w, false, fmt.Errorf("waiter %d of the lock on %q is invalid: %v", w.ticket, q.key, err)
	}
	return w, true, nil
}

// ticketOf reads the record with the given name under store.SpaceTickets.
func ticketOf(b *store.Batch, name string) (ticket uint64, ok bool, err error) {
	rec, ok, err := b.Get(name)
	ticket, _ = binary.Uvarint(rec.Value)
	return ticket, ok, err
}

// findWaiter returns the name of a session's record in the queue of key, which may not exist, and whether
// the session is a fresh waiter.
func findWaiter(b *store.Batch, key, session string) (name string, fresh bool, err error) {
	ticket, _, err := ticketOf(b, ticketName(session, key))
	if err != nil {
		return "", false, err
	}
	name = waiterName(key, ticket)
	rec, waiting, err := b.Get(name)
	arrived, _ := binary.Uvarint(rec.Value)
	return name, waiting && isFresh(b, arrived), err
}

// deferValue stores the value of w with its ticket, until w claims the lock. It replaces that of a missed turn.
func deferValue(b *store.Batch, w *waiter) {
	value := binary.AppendUvarint(nil, w.ticket)
	if !w.Keep {
		value = append(append(value, 0), w.Value...)
	}
	b.Put(command.Record{Key: ticketName(w.Session, w.Key), Value: value, CreateRevision: w.ticket})
}

// deferredValue returns the value that deferValue has stored, or false if there is none.
func deferredValue(b *store.Batch, key, session string) (value []byte, ok bool, err error) {
	rec, _, err := b.Get(ticketName(session, key))
	if _, n := binary.Uvarint(rec.Value); n < len(rec.Value) {
		return rec.Value[n+1:], true, err
	}
	return nil, false, err
}

// leaveQueues removes a session from all queues.
func leaveQueues(b *store.Batch, session string) error {
	prefix := ticketName(session, "")
	names, err := keysUnder(b, prefix)
	if err != nil {
		return err
	}
	for _, name := range names {
		ticket, _, err := ticketOf(b, name)
		if err != nil {
			return err
		}
		b.Delete(waiterName(name[len(prefix):], ticket))
		b.Delete(name)
	}
	return nil
}
