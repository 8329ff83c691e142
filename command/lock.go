package command

import (
	"crypto/sha256"
	"encoding/hex"
	"math"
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
	// neither the lock nor a place in the queue. It requires ProtocolFleets.
	Resume bool
	// Attended promises that the node withdraws a fresh waiter before it reports false, and honors
	// Result.NeedsJournal. It requires ProtocolFleets. Once the cluster has used that protocol version, any other waiter, such as
	// that of an older edge, is never fresh.
	Attended bool
	// Create, if not nil, is the session with the ID Session, which the command creates in the same revision, whether or
	// not it gets the lock. The command fails with ErrInvalidSession if the session exists or was withdrawn; see
	// UnlockEarly. After any error, nothing has changed. Create requires ProtocolDeploys, and excludes Wait.
	Create *Session
}

// The bits of the optional byte after the value of an encoded Lock. The session to create follows that byte, as JSON.
const lockResume, lockAttended, lockCreates = 1, 2, 4

// Unlock atomically releases the lock on Key without a lock-delay, passes it to the next waiter, and
// destroys Session, which thereby leaves all queues. The key keeps its value and flags. Result.OK
// reports whether the session held the lock. The session is destroyed in either case.
type Unlock struct{ Key, Session string }

// earlyUnlockRetention is how long after an early Unlock a delayed Lock cannot create its session.
const earlyUnlockRetention = 10 * time.Minute

// UnlockEarly returns the form of c for a session that does not exist. The client may have given up on a Lock that
// creates the session and is still on its way, which would then leave the lock with an unused session. The result of c is therefore
// stored under EarlyUnlockKey, where that Lock finds it. A full store of results does not prevent this.
func UnlockEarly(c *Unlock) *Once {
	return &Once{Key: EarlyUnlockKey(c.Key, c.Session), Retention: earlyUnlockRetention, Limit: math.MaxUint64, Command: c}
}

// EarlyUnlockKey returns the idempotency key that UnlockEarly uses.
func EarlyUnlockKey(key, session string) string {
	sum := sha256.Sum256([]byte(session + "/" + key))
	return "unlock " + hex.EncodeToString(sum[:16])
}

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
	if c.Create != nil {
		return appendJSON(append(b, options|lockCreates), c.Create)
	}
	if options != 0 {
		b = append(b, options)
	}
	return b
}

func decodeLock(body *reader) *Lock {
	c := &Lock{Keep: body.Byte() == 1, Wait: body.Byte() == 1, Key: body.string(), Session: body.string(), Value: body.Bytes()}
	if o := body.Left; len(o) > 0 && o[0] != 0 && o[0] <= lockResume|lockAttended|lockCreates {
		c.Resume, c.Attended, body.Left = o[0]&lockResume != 0, o[0]&lockAttended != 0, o[1:]
		if o[0]&lockCreates != 0 {
			c.Create = &Session{}
			body.json(c.Create)
		}
	}
	return c
}

func (c *Unlock) append(b []byte) []byte {
	return bytesutil.AppendText(bytesutil.AppendText(b, c.Key), c.Session)
}

func (c *Withdraw) append(b []byte) []byte {
	return bytesutil.AppendText(bytesutil.AppendText(append(b, byte(c.Mode)), c.Key), c.Session)
}

func (*AdvanceLocks) append(b []byte) []byte { return b }
