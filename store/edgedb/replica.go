package edgedb

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/revocation"
	"github.com/holdfast-db/holdfast/store/internal/watch"
)

// Replica is the replica of an edge. One goroutine calls Apply, Adopt and Backfill, and begins and
// uses a Sync. All other methods are safe for concurrent use.
type Replica struct {
	headAtOpen Head // see HeadAtOpen

	dir string
	log hclog.Logger

	// writing is held during each write, so that Close can wait for it. It is acquired before
	// publishing, and guards the fields of this group.
	writing sync.Mutex
	work    *workingCopy // nil if there is none
	sync    *Sync        // the open Sync, or nil
	// detached is set if the current snapshot's file may no longer be the one in the directory.
	detached bool
	// stored is the catalog in the file while the current one exists only in memory, and otherwise nil.
	stored *storedCatalog
	// revocations records how the current catalog differs from stored.
	revocations revocation.File
	// unstoredNeedsRepair is set while that file is missing, corrupt or incomplete.
	unstoredNeedsRepair bool
	// unconfined is the reader whose corruption Check has failed to confine.
	unconfined *reader
	// noRoom describes the last copy for a synchronization, if it did not fit, and noRoomToErase the last
	// one without the withdrawn keys.
	noRoom, noRoomToErase RoomWait
	// noRoomToShrink asks reclaim to free the space that shrink cannot.
	noRoomToShrink bool
	// reclaimed is set once reclaim has finished, until a new generation or compaction gives it more to do.
	reclaimed bool
	// checks counts the calls of Check.
	checks int
	// reserveLent is set while a repair uses the space of the reserve.
	reserveLent bool

	// publishing is held while current is replaced and while the head file is written, so that the
	// file never pairs a freshness proof with an older head.
	publishing sync.Mutex
	headFile   headFile
	// proofSynced is set once the spare file has been synced with a freshness proof.
	proofSynced bool
	settings    settingsFile

	current                 atomic.Pointer[snapshot]
	deleted                 atomic.Pointer[fingerprints]
	deletedUnsaved          bool // guarded by publishing
	closed                  atomic.Bool
	cannotRecordRevocations atomic.Bool // see MayForgetRevocations
	mayHaveLostRevocations  atomic.Bool
	diskError               atomic.Pointer[error]
	certified               atomic.Int64 // Unix nanoseconds
	settingsChanges         atomic.Uint64
	watches                 watch.Table
}

// storedCatalog wraps a catalog, which may itself be nil.
type storedCatalog struct {
	*Catalog
	// outdated is set once a change in memory may have taken access away.
	outdated bool
}

// State returns the current state. It takes no lock.
func (r *Replica) State() *State { return &r.current.Load().State }

// Changed returns a channel that is closed at the next change of State, or once the replica is
// closed. To avoid missing a change, call Changed before State.
func (r *Replica) Changed() <-chan struct{} { return r.current.Load().replaced }

// Watch returns a channel that is closed when the first change of t becomes visible after the call,
// or when the served keys change, a Sync commits or the replica is closed. A caller that opens a view
// after the call and then waits on the channel misses no change. stop releases the watch. It must be
// called exactly once, even if the channel has been closed.
func (r *Replica) Watch(t command.Target) (changed <-chan struct{}, stop func()) {
	return r.watches.Add(t)
}

// SettingsChanged returns a counter that increases whenever a cluster setting may have changed,
// before any watch is woken. Settings that were read since the last increase are still current,
// apart from the changes that command.OutdatesSettings exempts.
func (r *Replica) SettingsChanged() uint64 { return r.settingsChanges.Load() }

// WaitRevision waits until views have revision rev. If the wait ends earlier, it returns the
// context's error or command.ErrStopping.
func (r *Replica) WaitRevision(ctx context.Context, rev uint64) error {
	for {
		s := r.current.Load()
		switch {
		case s.Head.Revision >= rev:
			return nil
		case r.closed.Load():
			return command.ErrStopping
		}
		select {
		case <-s.replaced:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// RecordFresh records the wall time at which the current state was known to be fresh. It replaces the
// recorded time even if that is later, because the clock may have been ahead. The time survives a
// process crash immediately, and a power loss after the next commit.
func (r *Replica) RecordFresh(wall time.Time) {
	r.publishing.Lock()
	defer r.publishing.Unlock()
	if r.closed.Load() || wall.IsZero() {
		return
	}
	r.mayHaveLostRevocations.Store(false)
	r.certified.Store(wall.UnixNano())
	_ = r.saveProgress(r.current.Load()) // after a restart, an older time only overstates the staleness
}

// LastFresh returns the last time passed to RecordFresh, including before a restart, or the zero
// time if there is none.
func (r *Replica) LastFresh() time.Time {
	if wall := r.certified.Load(); wall != 0 {
		return time.Unix(0, wall)
	}
	return time.Time{}
}

// Corruptions returns the first corruption that has been found in the replica, or nil. A Sync repairs
// it.
func (r *Replica) Corruptions() error { return r.current.Load().reader.file.firstCorruption() }

// Stats holds a replica's figures for metrics.
type Stats struct {
	Keys      uint64 // live keys that are held
	Versions  uint64 // stored versions, including the obsolete ones that have not been dropped yet
	FileBytes int64  // size of the replica's file, without the room that it has reserved for growth
}

// Stats returns figures for metrics. It never waits for the disk.
func (r *Replica) Stats() Stats {
	s := r.current.Load()
	return Stats{Keys: s.meta.keys, Versions: s.meta.totals.versions, FileBytes: int64(len(s.reader.data))}
}

// saveProgress writes the head file for s. The caller holds publishing.
func (r *Replica) saveProgress(s *snapshot) error {
	if s.isRescued() {
		return nil
	}
	// A replica without any proof serves no reads, so the first one must not depend on the head file.
	if !r.proofSynced && r.certified.Load() != 0 {
		r.saveSpare(s)
	}
	return r.headFile.write(progress{commit: s.meta.commit, head: s.Head, certified: r.certified.Load()})
}

// publish makes the snapshot of a new commit the current one.
func (r *Replica) publish(s *snapshot) {
	r.publishing.Lock()
	defer r.publishing.Unlock()
	if r.certified.Load() != s.meta.certified { // RecordFresh was called during the commit
		_ = r.saveProgress(s) // as in RecordFresh
	}
	// If the header of this commit is torn later, only the spare keeps Open from falling back to the
	// previous commit, which may have a token that this one has deleted.
	r.saveSpare(s)
	if r.deletedUnsaved {
		r.saveDeletedTokens()
	}
	r.replace(s)
}

// withdraws reports whether the step from one catalog to the next may take access away.
func withdraws(old, next *Catalog) bool { return outdatesSettings(old, next) || narrows(old, next) }

// replace makes s the current snapshot. The caller holds publishing.
func (r *Replica) replace(s *snapshot) {
	old := r.current.Swap(s)
	if old.Generation != s.Generation || outdatesSettings(old.Catalog, s.Catalog) {
		r.settingsChanges.Add(1)
		r.noteDeletedTokens(old.Catalog, s.Catalog)
	}
	close(old.replaced)
	old.reader.release()
}

// outdatesSettings reports whether the step from one catalog to the next must increase SettingsChanged.
func outdatesSettings(old, next *Catalog) bool {
	outdates := func(entry string) bool {
		_, existed := old.Get(entry)
		name, isSetting := strings.CutPrefix(entry, EntryOfSetting)
		return (isSetting && command.OutdatesSettings(name, !existed)) || entry == EntryLost
	}
	d := next.DiffFrom(old)
	return slices.ContainsFunc(d.Delete, outdates) || slices.ContainsFunc(d.Put, func(e Entry) bool { return outdates(e.Name) })
}

// write calls fn with the current snapshot while it holds the write lock.
func (r *Replica) write(fn func(*snapshot) error) error {
	r.writing.Lock()
	defer r.writing.Unlock()
	if r.closed.Load() {
		return command.ErrStopping
	}
	return fn(r.current.Load())
}
