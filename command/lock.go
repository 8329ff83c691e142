package command

import (
	"time"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// LockFreshness is how long, in cluster time, a waiter is presumed to be alive after it has joined
// the queue of a lock. A waiter whose turn comes within this time holds the lock at once. A waiter
// whose turn comes later must claim the lock with another [Lock] command, or lose its turn.
const LockFreshness = 2 * time.Second

// Lock acquires the lock on Key for Session, in order of arrival. Result.OK reports whether the
// session now holds the lock. Otherwise, if Wait is set, the session is in the lock's queue, and the
// state machine makes it the holder of the key when its turn comes. Repeating the command keeps the
// session's place, and claims the lock if its turn has come.
type Lock struct {
	Key     string
	Session string
	// Value is written to the key when the session becomes its holder, unless Keep is set.
	Value []byte
	Keep  bool
	Wait  bool
	// Resume marks a repetition within one request. It fails with ErrKeyNotFound if the session has
	// neither the lock nor a place in the queue. It requires LevelFleets.
	Resume bool
	// Attended promises that the node withdraws a fresh waiter before it reports false, and honors
	// Result.NeedsJournal. It requires LevelFleets. Once the cluster has used that level, any other waiter, such as
	// that of an older edge, is never fresh.
	Attended bool
}

// The bits of the optional last byte of an encoded Lock.
const lockResume, lockAttended = 1, 2

// Unlock atomically releases the lock on Key without a lock-delay, passes it to the next waiter, and
// destroys Session, which thereby leaves all queues. The key keeps its value and flags. Result.OK
// reports whether the session held the lock. The session is destroyed in either case.
type Unlock struct{ Key, Session string }

// Withdraw takes Session out of the queue of the lock on Key, and does not destroy it. Result.OK reports
// whether the session held the lock, other than as a waiter that had yet to claim it.
type Withdraw struct {
	Key, Session string
	Mode         WithdrawMode
}

// WithdrawMode says how much a session gives up in a [Withdraw] command.
type WithdrawMode uint8

// The modes. Their values are stored in the log.
const (
	// WithdrawIfFresh affects only a waiter that would get the lock without a claim. Its next Lock command
	// gets its place back.
	WithdrawIfFresh WithdrawMode = iota
	// WithdrawWaiter gives up the session's place, and a lock that it has not claimed.
	WithdrawWaiter
)

// AdvanceLocks moves the queues of locks whose deadline has passed. The leader proposes it, because
// the passage of time alone changes no node's state.
type AdvanceLocks struct{}

// Kind implements Command.
func (*Lock) Kind() Kind         { return KindLock }
func (*Unlock) Kind() Kind       { return KindUnlock }
func (*Withdraw) Kind() Kind     { return KindWithdraw }
func (*AdvanceLocks) Kind() Kind { return KindAdvanceLocks }

func (c *Lock) append(b []byte) []byte {
	b = appendBool(appendBool(b, c.Keep), c.Wait)
	b = bytesutil.AppendText(b, c.Key)
	b = bytesutil.AppendText(b, c.Session)
	b = bytesutil.AppendText(b, c.Value)
	var options byte
	if c.Resume {
		options |= lockResume
	}
	if c.Attended {
		options |= lockAttended
	}
	if options != 0 {
		b = append(b, options)
	}
	return b
}

func (c *Unlock) append(b []byte) []byte {
	return bytesutil.AppendText(bytesutil.AppendText(b, c.Key), c.Session)
}

func (c *Withdraw) append(b []byte) []byte {
	return bytesutil.AppendText(bytesutil.AppendText(append(b, byte(c.Mode)), c.Key), c.Session)
}

func (*AdvanceLocks) append(b []byte) []byte { return b }
