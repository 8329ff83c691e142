package transfer

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Store is the keys of a scope in some system. Its methods may be called concurrently, and again after they have failed.
type Store interface {
	// Info says what the store is. It fails when the credentials do not allow reading all of the scope.
	Info(ctx context.Context) (Info, error)
	// Snapshot returns a state to read. It holds every write that was acknowledged before the call.
	Snapshot(ctx context.Context, look Look) (*Snapshot, error)
	// Changes returns what happened next: command.ErrCompacted when the position is no longer kept or is of another
	// past, ErrNoHistory when something has happened and the store cannot say what.
	Changes(ctx context.Context, q ChangeQuery) (Changes, error)
	// Apply writes a batch. On return what it did not reject is durable.
	Apply(ctx context.Context, b Batch) (Applied, error)
}

var (
	// ErrNoHistory says that the store has changed, and keeps no list of its changes.
	ErrNoHistory = errors.New("the source keeps no history")
	// errFenced: the mirror's cursor is not the expected one. Nothing was written.
	errFenced = errors.New("the mirror's cursor has moved")
)

// Item is a key as it stands, or one change of it.
type Item struct {
	Key string
	// Value has Size bytes. Where it was not asked for it is empty, and Sum is its hash.
	Value []byte
	Size  uint64
	Sum   [16]byte
	Flags uint64
	// Revision is that of the change; in a Batch it is as in command.TransferWrite.
	Revision uint64
	// Written is when the change was first made, in nanoseconds since 1970; 0 when that is not known.
	Written int64
	Deleted bool
	// Held: a session or lease has the key.
	Held bool
}

func (it *Item) loaded() bool { return uint64(len(it.Value)) == it.Size }

// isFolderMarker reports whether the item is the key of the prefix itself and holds no data. Consul's web UI creates such
// keys for folders.
func (it *Item) isFolderMarker() bool { return it.Key == "" && it.Size == 0 && it.Flags == 0 }

// bytes is the size of key and value.
func (it *Item) bytes() uint64 { return uint64(len(it.Key)) + it.Size }

// version describes an item for people; nil for none.
func (it *Item) version() *command.KeyVersion {
	if it == nil {
		return nil
	}
	v := &command.KeyVersion{Index: it.Revision, Size: it.Size, Flags: it.Flags}
	if it.Written != 0 {
		v.Time = time.Unix(0, it.Written).UTC()
	}
	return v
}

// Position is a place in a store's history. Lineage tells pasts apart that have the same revisions.
type Position struct {
	command.Position
	Lineage []byte `json:",omitempty"`
}

// EndOf is the position behind all changes of a revision.
func EndOf(revision uint64) Position { return Position{Position: command.EndOf(revision)} }

// Info says what a store is.
type Info struct {
	// Cluster identifies the store; empty for a file. Scope names the keys in full.
	Cluster string
	Scope   command.Scope
	// Revision is its newest; 0 for a store that cannot touch keys.
	Revision uint64 `json:",omitempty"`
	// MaxValue is the largest value it takes; 0 when that is not known.
	MaxValue uint64 `json:",omitempty"`
	// NoFlags: its keys have none.
	NoFlags bool `json:",omitempty"`
	// Mirrors are those that own keys of the scope.
	Mirrors []Owned `json:",omitempty"`
	// MinWait is the shortest ChangeQuery.Wait with which to follow the store, if each query is expensive for it.
	MinWait time.Duration `json:"-"`
	// Index is the newest revision of the whole store, and Interruptions is as in Link.Interruptions. Only Consul and etcd
	// set them, because they have no lineage that would reveal a restore.
	Index, Interruptions uint64 `json:"-"`
}

// isRoot reports whether the scope is a whole store, in which the key of the prefix itself would have no name.
func (i *Info) isRoot() bool { return i.Cluster != "" && i.Scope.Prefix == "" }

// Owned is a mirror at its target.
type Owned struct {
	command.Mirror
	// Cursor is a Cursor as it is stored.
	Cursor []byte `json:",omitempty"`
}

// Look says which state a snapshot is to show. The zero value is the newest.
type Look struct {
	// Revision, unless 0, is a past one.
	Revision uint64 `json:",omitempty"`
	// Stale takes the asked node's own copy, whatever its age.
	Stale bool `json:",omitempty"`
	// Live allows each read to see a newer state than the one before. Who writes much to a store reads it so, since
	// its own writes push history out.
	Live bool `json:"-"`
}

// Snapshot is one state of a store. It must be closed.
type Snapshot struct {
	At    Position
	read  func(context.Context, Query) (Page, error)
	close func()
	// relist is set if the snapshot is a copy of a single listing.
	relist Relist
}

// Relist lists a store's keys again, without values. missing is a key that the first listing lacked; a store that may
// filter its listings also reads that key directly.
type Relist func(ctx context.Context, missing string) (*Spool, error)

// Close gives back what the snapshot holds.
func (s *Snapshot) Close() {
	if s.close != nil {
		s.close()
	}
}

// Batch is writes that travel together. Their conditions are those of command.Transfer.
type Batch struct {
	Items  []Item  `json:"-"`
	Mirror string  `json:",omitempty"`
	Expect []byte  `json:",omitempty"`
	Cursor *Cursor `json:",omitempty"`
	// Touch only gives the keys a new revision, and rejects those that are absent.
	Touch bool `json:",omitempty"`
}

// Applied is what came of a Batch.
type Applied struct {
	Rejected []Rejection `json:",omitempty"`
	// Cursor is the batch's as it was stored: Incomplete, if anything was rejected.
	Cursor []byte `json:",omitempty"`
}

// Rejection is an item of a batch that was not written.
type Rejection struct {
	Index int
	// Reason is why the store does not take it; empty when its condition failed.
	Reason string `json:",omitempty"`
}

// Retry calls do until it succeeds, or there is no point in it.
type Retry func(ctx context.Context, do func() error) error

// IsPermanent reports whether a call that failed so will fail in the same way again.
func IsPermanent(err error) bool {
	permanent := []error{command.ErrCompacted, command.ErrInvalidJob, command.ErrMirrored, ErrNoHistory, errFenced}
	return slices.ContainsFunc(permanent, func(e error) bool { return errors.Is(err, e) })
}

// retrying is a store all of whose calls go through retry.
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

func (r retrying) Snapshot(ctx context.Context, look Look) (*Snapshot, error) {
	s, err := retried(ctx, r.retry, r.store.Snapshot, look)
	if err != nil {
		return nil, err
	}
	read := func(ctx context.Context, q Query) (Page, error) { return retried(ctx, r.retry, s.read, q) }
	wrapped := &Snapshot{At: s.At, read: read, close: s.close}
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
