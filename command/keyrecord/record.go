// Package keyrecord defines the record of a key, its content and its changes, and subsets of keys. Packages
// that import command use its aliases of these types.
package keyrecord

import (
	"strings"
	"time"
)

// MaxKey is the maximum length of a key in bytes.
const MaxKey = 2 << 10

// Record is the state of one key at some revision.
type Record struct {
	Key   string
	Value []byte // must not be modified, because it may share memory with the store
	// Flags is opaque to Holdfast.
	Flags uint64
	// LockIndex counts how often the key's lock has been acquired. It never decreases while the key
	// exists. It starts again if the key is deleted, so it is not a fencing token.
	LockIndex uint64
	// Session is the ID of the session that holds the lock, or empty if the lock is free.
	Session string
	// CreateRevision and ModifyRevision are the revisions at which the key was created and last
	// changed.
	CreateRevision uint64
	ModifyRevision uint64
	// TTL is the time after its last write or renewal at which the key expires, or zero if it does
	// not expire.
	TTL time.Duration
	// Expires is that point in time by the leader's wall clock, for display. Renewals are not changes
	// of the key, so it is set only if a voter or a learner has read the key's current record.
	Expires time.Time
}

// BaseCost is the overhead in bytes that is charged for each record in addition to its key and
// value. It stands for both the memory and the time that collecting a record takes.
const BaseCost = 512

// Cost estimates the cost of collecting the record for a response, in bytes.
func (r *Record) Cost() int64 { return BaseCost + int64(len(r.Key)+len(r.Value)) }

// SemaphoreSuffix ends the name of the key that lists the holders of a semaphore. In Consul's recipe, each
// contender locks PREFIX/SESSION, and adds itself to PREFIX/.lock. No session holds that list, but a
// recovery must keep it like a locked key, because an older list would admit too many holders.
const SemaphoreSuffix = "/.lock"

// Semaphore returns the key of the list of holders if r is the key of a semaphore's contender, and "" otherwise.
func (r *Record) Semaphore() string {
	if prefix, ok := strings.CutSuffix(r.Key, "/"+r.Session); ok && r.Session != "" {
		return prefix + SemaphoreSuffix
	}
	return ""
}

// MaxSettingName is the maximum length in bytes of a setting's name, including its prefix.
const MaxSettingName = 128
