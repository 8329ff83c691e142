package remotecopy

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/mirrorscope"
)

// Store gives access to the keys of one scope in a Holdfast cluster, another system or a file. Its
// methods are safe for concurrent use, and may be retried after a failure.
type Store interface {
	// Info describes the store. It fails if the credentials do not allow reading the whole scope.
	Info(ctx context.Context) (Info, error)
	// Snapshot returns a state of the store for reading. By default, it includes every write that
	// was acknowledged before the call.
	Snapshot(ctx context.Context, look SnapshotOptions) (*Snapshot, error)
	// Changes returns the changes after a position. It returns command.ErrCompacted if the position
	// has been compacted or belongs to a different history, and ErrNoHistory if the store has
	// changed but cannot list its changes.
	Changes(ctx context.Context, q ChangeQuery) (Changes, error)
	// Apply writes a batch. All items that were not rejected are durable when it returns.
	Apply(ctx context.Context, b Batch) (Applied, error)
}

var (
	// ErrNoHistory means that the store has changed, but keeps no record of its changes.
	ErrNoHistory = errors.New("the source keeps no history")
	// errFenced means that the target's cursor is not the one that the mirror expected. Nothing was
	// written.
	errFenced = errors.New("the mirror's cursor has moved")
)

// Item is the state of a key, or one change to a key.
type Item struct {
	Key string
	// Value holds Size bytes. If the query did not request values, Value is empty and Sum holds the
	// value's hash.
	Value []byte
	Size  uint64
	Sum   [16]byte
	Flags uint64
	// TTL is zero if the key does not expire, or if the store lacks Info.TTLs.
	TTL time.Duration
	// Revision is the revision of the change. In a Batch, it is the write's condition, as in
	// command.CopiedWrite.
	Revision uint64
	// Written is the time of the original write in Unix nanoseconds, or 0 if it is unknown.
	Written int64
	Deleted bool
	// Locked is true if the key is locked by a session, is attached to an etcd lease, or has a TTL that
	// the store does not report.
	Locked bool
	// Ephemeral is true if the key's session is known to delete it when it ends.
	Ephemeral bool
	// MaybeEphemeral is true if a session holds the key, and the source does not reveal its behavior.
	// It is also true for all keys of a mirror with command.MirrorCopy.Ephemeral.
	// It is also true for a key with an etcd lease, which may only be the expiry of ordinary data.
	MaybeEphemeral bool
	// Moved is true if a job has moved the key to this store, which may then have the only copy.
	Moved bool
	// Copied is true if a job has written the key, and has kept the time of the original write.
	Copied bool
}

// Content returns what the key contains. The item must have its value.
func (it *Item) Content() command.Content {
	return command.Content{Value: it.Value, Flags: it.Flags, TTL: it.TTL, Locked: it.Locked}
}

// hashed is like Content, with the hash in place of the value.
func (it *Item) hashed() command.Content {
	c := it.Content()
	c.Value = it.Sum[:]
	return c
}

// expires reports whether the key may end without a client's delete.
func (it *Item) expires() bool { return it.Locked || it.MaybeEphemeral || it.TTL != 0 }

// outlived reports whether the key may end in a way that a copy does not inherit, given the
// attributes that the target lacks.
func (it *Item) outlived(lacking command.Attributes) bool {
	return it.Locked || (it.TTL != 0 && lacking&command.AttrTTL != 0)
}

func (it *Item) loaded() bool { return uint64(len(it.Value)) == it.Size }

// isFolderMarker reports whether the item is the key of the prefix itself and holds no data. Consul's web UI creates such
// keys for folders.
func (it *Item) isFolderMarker() bool { return it.Key == "" && it.Size == 0 && it.Flags == 0 }

// bytes returns the combined size of the key and the value.
func (it *Item) bytes() uint64 { return uint64(len(it.Key)) + it.Size }

// version returns the item's metadata for display in a result, or nil if the item is nil.
func (it *Item) version() *command.KeyVersion {
	if it == nil {
		return nil
	}
	v := &command.KeyVersion{Index: it.Revision, Size: it.Size, Flags: it.Flags, TTL: command.FormatTTL(it.TTL)}
	if it.Written != 0 {
		v.Time = time.Unix(0, it.Written).UTC()
	}
	return v
}

// HistoryPoint is a position in a store's history. Lineage distinguishes histories that have the same
// revision numbers, such as those before and after a restore.
type HistoryPoint struct {
	command.Position
	Lineage []byte `json:",omitempty"`
}

// EndOf returns the position after all changes of a revision.
func EndOf(revision uint64) HistoryPoint { return HistoryPoint{Position: command.EndOf(revision)} }

// Info describes a store.
type Info struct {
	// Began is the time of the cluster's last recovery or restore, or else of its creation, in Unix nanoseconds. It is 0 if unknown.
	Began int64 `json:",omitempty"`
	// Outages lists the periods in which the store has committed nothing, unless a disk revert has lost it.
	Outages command.Outages `json:",omitempty"`
	// Cluster identifies the cluster, and is empty for a file. Scope has the full prefix, including
	// the token's root.
	Cluster string
	Scope   command.Scope
	// Revision is the store's newest revision, or 0 if the store does not support Batch.Touch.
	Revision uint64 `json:",omitempty"`
	// Oldest is the oldest revision in history, and Restored is the revision of the last restore, if
	// any. Both are 0 for an older release of Holdfast, and for other systems.
	Oldest, Restored uint64 `json:",omitempty"`
	// MaxValue is the size of the largest value that the store accepts, or 0 if it is unknown.
	MaxValue uint64 `json:",omitempty"`
	// NoFlags is true if the store's keys have no flags.
	NoFlags bool `json:",omitempty"`
	// TTLs is true if the store reports and accepts Item.TTL. A cluster does once all of its members
	// support command.ProtocolFleets.
	TTLs bool `json:",omitempty"`
	// Deploys is true if the store applies a batch of the size of a deploy in one revision.
	Deploys bool `json:",omitempty"`
	// Schemas is true if a schema may apply to keys in the scope.
	Schemas bool `json:",omitempty"`
	// ACLMode is the ACL mode of a cluster, or empty if it is unknown.
	ACLMode command.ACLMode `json:",omitempty"`
	// SomePublic and AllPublic say which keys of the scope a cluster with ACLs lets clients read without a token.
	SomePublic, AllPublic bool `json:",omitempty"`
	// Mirrors lists the mirrors that own keys in the scope.
	Mirrors []Owned `json:",omitempty"`
	// Released lists the earlier mirrors of keys in the scope, oldest first.
	Released []mirrorscope.ReleasedMirror `json:",omitempty"`
	// LockPause is as in command.SourceGuarantees.
	LockPause time.Duration `json:",omitempty"`
	// Journaled lists the prefixes, relative to the scope, under which writes wait for journals.
	Journaled []string `json:",omitempty"`
	// MinWait is the minimum ChangeQuery.Wait that a mirror should use. It is set by stores for
	// which each query is expensive.
	MinWait time.Duration `json:"-"`
	// Index is the newest revision of the whole store, and Interruptions is as in Link.Interruptions. Only Consul and etcd
	// set them, because they have no lineage that would reveal a restore.
	Index, Interruptions uint64 `json:"-"`
}

// lacking returns the attributes, other than the session, that the store cannot represent.
func (i *Info) lacking() (a command.Attributes) {
	if i.NoFlags {
		a |= command.AttrFlags
	}
	if !i.TTLs {
		a |= command.AttrTTL
	}
	return a
}

// isRoot reports whether the scope is a whole store, in which the key of the prefix itself would have no name.
func (i *Info) isRoot() bool { return i.Cluster != "" && i.Scope.Prefix == "" }

// Owned describes a mirror as its target stores it.
type Owned struct {
	command.Mirror
	// Cursor is the mirror's Cursor in its stored encoding.
	Cursor []byte `json:",omitempty"`
}

// SnapshotOptions selects the state that a snapshot shows. The zero value selects the newest state.
type SnapshotOptions struct {
	// Locks requests Snapshot.LockInUse.
	Locks bool `json:",omitempty"`
	// Revision, if nonzero, selects a past revision.
	Revision uint64 `json:",omitempty"`
	// Stale reads the replica of the node that receives the request, however stale it is.
	Stale bool `json:",omitempty"`
	// Live allows each read to see a newer state than the previous read. A caller that writes
	// heavily to the store needs this, because its own writes could cause a fixed revision to be
	// compacted.
	Live bool `json:"-"`
}

// Snapshot is a readable state of a store. It must be closed.
type Snapshot struct {
	At    HistoryPoint
	read  func(context.Context, Query) (Page, error)
	close func()
	// relist is set if the snapshot is a copy of a single listing.
	relist Relist
	// LockPause is the time that the holders of the listed locks need to give them up, or 0 if it is unknown.
	LockPause time.Duration
	// LockInUse, if not nil, is the full name of a lock that is held, reserved for an earlier holder or awaited.
	// Other systems and older releases do not report it.
	LockInUse *string
	lasting   bool // the listing has a key that does not end with a session
	ephemeral bool // the listing has a key that may end with its session
}

// Relist lists a store's keys again, without values, to confirm that keys are absent before they
// are deleted at a target. The argument missing is a key that the first listing lacked. A store
// whose listings may hide unreadable keys also reads that key directly.
type Relist func(ctx context.Context, missing string) (*Spool, error)

// Close releases the snapshot's resources.
func (s *Snapshot) Close() {
	if s.close != nil {
		s.close()
	}
}

// Batch is a group of writes that are sent in one request. Mirror, Expect and Cursor make the
// writes conditional, as in command.Transfer.
type Batch struct {
	Items  []Item  `json:"-"`
	Mirror string  `json:",omitempty"`
	Expect []byte  `json:",omitempty"`
	Cursor *Cursor `json:",omitempty"`
	// ValidateOnly writes nothing, and rejects the items that violate a schema. Only a store with Info.Schemas may get it.
	ValidateOnly bool `json:"-"`
	// Touch gives the keys a new revision without changing their values. Absent keys are rejected.
	Touch bool `json:",omitempty"`
}

// Applied is the result of applying a Batch.
type Applied struct {
	Rejected []Rejection `json:",omitempty"`
	// Cursor is the batch's cursor as the target stored it. It is marked Incomplete if any item was
	// rejected.
	Cursor []byte `json:",omitempty"`
}

// Rejection identifies an item of a batch that was not written.
type Rejection struct {
	Index int
	// Reason explains why the store does not accept the item. It is empty if the item's condition
	// failed.
	Reason string `json:",omitempty"`
}

// Retry calls do until it succeeds, or until the implementation decides to give up.
type Retry func(ctx context.Context, do func() error) error

// IsPermanent reports whether a call that failed with err would fail in the same way if it were
// retried. This package's own errors have no code, and so no class.
func IsPermanent(err error) bool {
	return command.ClassImpossible.Has(err) || errors.Is(err, command.ErrSchemaViolation) || errors.Is(err, ErrNoHistory) || errors.Is(err, errFenced)
}

// retrying is a Store that runs each call to the underlying store through retry.
type retrying struct {
	store Store
	retry Retry
}

func retried[Q, A any](ctx context.Context, retry Retry, call func(context.Context, Q) (A, error), q Q) (a A, err error) {
	err = retry(ctx, func() error { a, err = call(ctx, q); return err })
	return a, err
}

func (r retrying) Info(ctx context.Context) (info Info, err error) {
	err = r.retry(ctx, func() error { info, err = r.store.Info(ctx); return err })
	return info, err
}

func (r retrying) Snapshot(ctx context.Context, look SnapshotOptions) (*Snapshot, error) {
	s, err := retried(ctx, r.retry, r.store.Snapshot, look)
	if err != nil {
		return nil, err
	}
	read := func(ctx context.Context, q Query) (Page, error) { return retried(ctx, r.retry, s.read, q) }
	wrapped := new(*s)
	wrapped.read = read
	if s.relist != nil {
		wrapped.relist = func(ctx context.Context, missing string) (*Spool, error) {
			return retried(ctx, r.retry, s.relist, missing)
		}
	}
	return wrapped, nil
}

func (r retrying) Changes(ctx context.Context, q ChangeQuery) (Changes, error) {
	return retried(ctx, r.retry, r.store.Changes, q)
}

func (r retrying) Apply(ctx context.Context, b Batch) (Applied, error) {
	return retried(ctx, r.retry, r.store.Apply, b)
}
