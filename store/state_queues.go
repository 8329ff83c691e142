package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// The system records of lock queues. Package fsm maintains them. Snapshot files do not have them.
const (
	// SpaceQueues holds the state of each lock's queue under the lock's key.
	SpaceQueues = schema.SystemSpace + "q/"
	// SpaceWaiters holds the waiters of each lock, in order of arrival.
	SpaceWaiters = schema.SystemSpace + "w/"
	// SpaceTickets holds each waiter's place in its queue under the name SESSION/KEY.
	SpaceTickets = schema.SystemSpace + "t/"
	// SpaceDeadlines has an empty record for each queue that must advance at a certain cluster
	// time. DeadlineName returns its name.
	SpaceDeadlines = schema.SystemSpace + "a/"
	// SpaceRetained holds the locks that sessions keep although their keys were deleted.
	SpaceRetained = schema.SystemSpace + "o/"
	// QueuesUsed names an empty record that exists once the log has had a command for the queues of locks.
	QueuesUsed = schema.SystemSpace + "u/queues"
)

// QueueUnclaimed is the first byte of a record under SpaceQueues whose lock has yet to be claimed.
const QueueUnclaimed = 3

// Unclaimed reports whether key names a waiter that has yet to claim the lock.
func (v *View) Unclaimed(key string) (bool, error) {
	rec, err := v.Get(SpaceQueues + key)
	if errors.Is(err, command.ErrKeyNotFound) {
		return false, nil
	}
	return err == nil && rec.Value[0] == QueueUnclaimed, err
}

// QueuedValues calls fn for each value that a waiter may write when it gets or claims a lock. The arguments are
// valid only during the call. Package fsm describes the records.
func (v *View) QueuedValues(fn func(key string, value []byte)) error {
	var invalid error
	waiters := v.Scan(SpaceWaiters, "", func(rec command.Record) bool {
		f := bytesutil.Fields{Left: rec.Value}
		_, _ = f.Uvarint(), f.Bytes() // the time of arrival and the author
		c, _, err := command.Decode(f.Left)
		if lock, ok := c.(*command.Lock); !ok {
			invalid = fmt.Errorf("a waiter of a lock is invalid: %v", err)
		} else if !lock.Keep {
			fn(lock.Key, lock.Value)
		}
		return invalid == nil
	})
	tickets := v.Scan(SpaceTickets, "", func(rec command.Record) bool {
		if _, n := binary.Uvarint(rec.Value); 0 < n && n < len(rec.Value) {
			_, key, _ := strings.Cut(rec.Key[len(SpaceTickets):], "/")
			fn(key, rec.Value[n+1:])
		}
		return true
	})
	return errors.Join(invalid, waiters, tickets)
}

// DeadlineName returns the name of a record under SpaceDeadlines. The names sort by time.
func DeadlineName(at command.Stamp, key string) string {
	return string(binary.BigEndian.AppendUint64([]byte(SpaceDeadlines), uint64(at))) + key
}

// ParseDeadline is the inverse of DeadlineName.
func ParseDeadline(name string) (at command.Stamp, key string) {
	name = name[len(SpaceDeadlines):]
	return command.Stamp(binary.BigEndian.Uint64([]byte(name[:8]))), name[8:]
}

// NextLockDeadline returns the earliest cluster time at which the queue of a lock must advance. ok
// is false if no queue has a deadline.
func (s *State) NextLockDeadline() (at command.Stamp, ok bool, err error) {
	v, err := s.view()
	if err != nil {
		return 0, false, err
	}
	defer v.Close()
	err = v.ScanKeys(SpaceDeadlines, "", func(name string, _ uint64) bool {
		at, _ = ParseDeadline(name)
		ok = true
		return false
	})
	return at, ok, err
}
