package store

import (
	"encoding/binary"
	"errors"

	"github.com/holdfast-db/holdfast/command"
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
	// QueuesUsed names an empty record that exists once the log has had a command that needs
	// command.LevelQueues.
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
