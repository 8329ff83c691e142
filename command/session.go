package command

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"sync/atomic"
	"time"
)

// Behavior decides what happens to the keys that a session has locked when it expires or is
// destroyed.
type Behavior string

// The behaviors.
const (
	BehaviorRelease Behavior = "release" // the lock is released and the key stays
	BehaviorDelete  Behavior = "delete"  // the key is deleted
)

// Session is the owner of locks. It lives until it is destroyed. A session with a TTL also expires
// if it is not renewed for twice that time.
type Session struct {
	// ID is a UUID that is generated before the session is proposed. It contains no slash.
	ID   string `json:"id"`
	Name string `json:"name,omitempty"`
	Node string `json:"node,omitempty"`
	// LockDelay is how long, in cluster time, the session's keys cannot be locked again after the
	// session has expired or been destroyed.
	LockDelay time.Duration `json:"lock_delay,omitempty"`
	Behavior  Behavior      `json:"behavior"`
	// TTL is a Go duration, exactly as the client wrote it. If it is empty, the session never
	// expires.
	TTL string `json:"ttl,omitempty"`
	// NodeChecks and ServiceChecks are stored and returned for compatibility with Consul. They have
	// no effect.
	NodeChecks    []string        `json:"node_checks,omitempty"`
	ServiceChecks json.RawMessage `json:"service_checks,omitempty"`
	// Root is the root prefix of the token that created the session. The session is hidden from
	// tokens with a different root prefix.
	Root string `json:"root,omitempty"`
	// StandsFor is set in the temporary session with which the leader continues a lock-delay after a restore. It
	// is the LockDelay.Awaited of that delay, so it is only used at ProtocolFleets.
	StandsFor string `json:"stands_for,omitempty"`
	// CreateRevision is set by the state machine. A session never changes.
	CreateRevision uint64 `json:"-"`
	// Creator is set only where the API lists sessions for an operator.
	Creator *Author `json:"-"`
}

// SessionIDs generates the IDs of sessions. An ID has a counter and 90 random bits. The counter puts the records of
// consecutive sessions next to each other, so that they change few pages of the store. The zero value is ready to use.
type SessionIDs struct{ last atomic.Uint32 }

// Next returns a new ID. It is safe for concurrent use.
func (g *SessionIDs) Next() string {
	var id UUID
	_, _ = rand.Read(id[:]) // never fails
	g.last.CompareAndSwap(0, binary.BigEndian.Uint32(id[:]))
	binary.BigEndian.PutUint32(id[:], g.last.Add(1))
	return id.OfVersion(4).String()
}

// Lifetime returns the session's TTL as a duration, or 0 if the session never expires.
func (s *Session) Lifetime() time.Duration {
	d, err := time.ParseDuration(s.TTL)
	if err != nil {
		return 0
	}
	return d
}

// SessionCreate creates a session. If a session with the same ID exists, it is left unchanged.
type SessionCreate struct{ Session Session }

// SessionDestroy atomically removes a session and releases or deletes its keys. Those keys cannot
// be locked again until the session's LockDelay has passed. Destroying an unknown session succeeds
// and changes nothing.
type SessionDestroy struct {
	ID string
	// Revoke is set if the session's client may still be running. Its locks and semaphores then stay
	// unavailable for Session.GiveUpTime, or until it releases them.
	Revoke bool
	// OnlyQueued limits Revoke to a session that has used [Lock]. It requires ProtocolLockRules.
	OnlyQueued bool
	// Expired is set if the TTL has run out, once the cluster has used ProtocolFleets. Without Revoke and Expired,
	// the command counts as the client's own, and frees the locks whose keys were deleted.
	Expired bool
}

// Kind implements Command.
func (*SessionCreate) Kind() Kind { return KindSessionCreate }

// Kind implements Command.
func (c *SessionDestroy) Kind() Kind {
	if c.Revoke && c.OnlyQueued {
		return KindSessionRevokeQueued
	}
	if c.Revoke {
		return KindSessionRevoke
	}
	if c.Expired {
		return KindSessionExpire
	}
	return KindSessionDestroy
}

func (c *SessionCreate) append(b []byte) []byte  { return appendJSON(b, &c.Session) }
func (c *SessionDestroy) append(b []byte) []byte { return append(b, c.ID...) }

// SessionLocks lists the sessions, and the keys that they had locked, after the log was applied up to the
// index Applied.
type SessionLocks struct {
	Applied  uint64
	Sessions []string
	Keys     map[string]Record
}

// LockState describes all sessions and locks at one revision.
type LockState struct {
	Sessions map[string]Session
	// Keys holds the locked keys, except those whose waiter has yet to claim the lock.
	Keys map[string]Record
	// Semaphores holds the unlocked lists of holders of the semaphores that have a contender.
	Semaphores map[string]Record
	// Delays holds the lock-delays by key. Some may have passed.
	Delays map[string]LockDelay
	Pause  LockPause
}

// LockDelay describes the lock-delay of a key.
type LockDelay struct {
	Until Stamp
	// Awaited is the last holder's session if it was revoked, or if the key was deleted under it.
	Awaited string
}

// EphemeralSession replaces the Session of a past record whose session had [BehaviorDelete], so that a
// recovery does not make the key permanent. It is not a valid session ID.
const EphemeralSession = "/ephemeral"

// UnknownSession is like EphemeralSession, for a session whose behavior an edge or a mirror's target does not know.
const UnknownSession = "/unknown"
