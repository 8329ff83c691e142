package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/wake"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/marker"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
	"github.com/holdfast-db/holdfast/store/internal/watch"
)

const defaultBufferBytes, defaultBufferAge = 48 << 20, 5 * time.Second

// StateConfig configures a State.
type StateConfig struct {
	// Dir is the data directory. It must exist and be used by one process only.
	Dir string
	// BufferBytes is the size at which the changes in memory are flushed to the file. The default
	// is 48 MiB. A larger buffer means fewer, larger flushes and a longer replay of the log after a
	// crash. During a flush, memory may hold twice this much before applying blocks. A delta may
	// take up to three times this much until it is flushed.
	BufferBytes int64
	// BufferAge limits how long a change stays only in memory. While there are writes, it costs one
	// synced transaction per interval. The default is five seconds, because the Raft log makes changes
	// durable. With Rescue it is one second, because such a replica may have to serve without its log.
	BufferAge time.Duration
	// ScrubPeriod is the duration of one background pass that checks the whole file for corruption.
	// Zero disables these passes.
	ScrubPeriod time.Duration
	// MaxData is the address space to reserve for the file, in bytes. The default is 64 GiB. A
	// larger file still works, but each further growth of the mapping waits for all open views.
	MaxData int64
	// RewriteFree is the number of bytes of the file that must be free before it is rewritten to a
	// smaller one. More than half of the file must be free as well. The default is 64 MiB.
	RewriteFree int64
	// PresentFirst makes a replica that is empty or far behind ask for only the current keys and values in a
	// state transfer. The caller then fetches the older history with Backfill. It is meant for a
	// replica behind a slow link, so it also lets an interrupted transfer resume after a restart.
	PresentFirst bool
	// MaxDelta, if not 0, makes TransferRequest ask only for a delta of at most this many bytes.
	MaxDelta int64
	// Replaces, if set, is the state that this empty one will replace. A full transfer reuses its records.
	Replaces *State
	// Rescue lets reads continue below a corrupt branch page, and lets reads of settings continue past
	// any one corrupt page. That takes a spare file and one pass over the state file, so it is for a
	// replica that may have no peer to repair it. The page is still reported by Corruptions.
	// OpenStateReadOnly always rescues.
	//
	// Such a replica also flushes changes of ACLs at once. If a power cut tore its Raft log, it would
	// otherwise accept a revoked token, or reject a new one, for as long as it is cut off.
	Rescue bool
	// MinMarker is an index that the caller knows to have been applied in this directory. OpenState
	// durably raises the commit marker to it, because a failed disk may have lost the marker's last
	// writes.
	MinMarker uint64
	// Disk, if set, monitors the state's disk operations and reports the free space.
	Disk *disk.Disk
	// Log may be nil.
	Log hclog.Logger
}

func (c StateConfig) validate() (StateConfig, error) {
	c.BufferBytes = cmp.Or(c.BufferBytes, defaultBufferBytes)
	if c.Rescue {
		c.BufferAge = cmp.Or(c.BufferAge, time.Second)
	}
	c.BufferAge = cmp.Or(c.BufferAge, defaultBufferAge)
	c.MaxData = cmp.Or(c.MaxData, 64<<30)
	c.RewriteFree = cmp.Or(c.RewriteFree, 64<<20)
	if c.Log == nil {
		c.Log = hclog.NewNullLogger()
	}

	negativeSize := c.BufferBytes < 0 || c.MaxData < 0 || c.RewriteFree < 0
	negativeAge := c.BufferAge < 0 || c.ScrubPeriod < 0
	switch {
	case c.Dir == "":
		return c, errors.New("store: StateConfig.Dir is empty")
	case negativeSize || negativeAge:
		return c, errors.New("store: sizes and ages of StateConfig must not be negative")
	}
	return c, nil
}

// State is a node's replicated state. It consists of a bbolt file and memtables that hold the newer
// changes. Batches add to the newest memtable, the flusher writes memtables to the file, and views
// read both as one.
//
// The file is crash-safe at all times. It stores the state at one Raft index together with that
// index. After a crash, later entries are applied again from the log.
//
// The goroutines runFlusher, runMarkerSync, runRewriter, runScrub and runReclaimer run from
// OpenState until Close. runPrebuild runs while the pieces of a snapshot file are staged. Each
// replaced file has a short-lived goroutine that closes it after its last view.
//
// Locks are acquired in this order: applying, flushing, transfers.mu, mu.
type State struct {
	cfg    StateConfig
	log    hclog.Logger
	marker *marker.File
	idle   *marker.IdleFile
	// These fields describe the commit marker that OpenState found. They do not change
	// afterwards.
	started      uint64
	startedClean bool
	wasClosed    bool
	// readOnly is set by OpenStateReadOnly. Such a state runs no goroutines.
	readOnly bool
	spare    *spareFile // nil without StateConfig.Rescue

	// applying is held by the current batch, and during a swap.
	applying sync.Mutex
	arena    arena // guarded by applying

	// flushing is held from the time a memtable becomes immutable until it is dropped, except while
	// the flush waits for space. It is also held during a swap.
	flushing sync.Mutex

	// mu makes opening a view atomic. It is read-locked while a view takes its version and its file
	// transaction, and write-locked while current is replaced.
	mu      sync.RWMutex
	current atomic.Pointer[stateVersion]
	// durable describes the contents of the file. It changes only under mu.
	durable  atomic.Pointer[durableState]
	progress wake.Signal // signaled when a flush makes progress
	closed   bool        // guarded by mu

	failure         atomic.Pointer[error]
	unwritable      atomic.Pointer[statefile.File] // the file in which a flush found corruption
	corruptionFound chan struct{}                  // capacity 1
	scrubbed        atomic.Int64                   // end of the last complete scrub, in Unix nanoseconds
	// wanted is the highest stateVersion.seq for which a caller is waiting on a flush.
	wanted      atomic.Uint64
	flushSignal chan struct{}
	ctx         context.Context // cancelled by Close
	stop        context.CancelFunc
	running     sync.WaitGroup

	applied, revised *waitlist
	watches          watch.Table
	settingsChanges  atomic.Uint64 // see SettingsChanged
	mirrors          mirrorCache
	quotas           quotaTable // guarded by mu

	transfers transfers
	holds     holdBudget
	debt      atomic.Int64 // see compact_debt.go
	garbage   garbageScan
	prebuilds prebuilds
	flushed   flushCounters
	// omitsPast is pastDominates, except in tests.
	omitsPast func(past, present uint64) bool
	// noHoles is set once the file system has refused to punch a hole.
	noHoles atomic.Bool
	// fileBytes caches the length of the state file after the last write, because a stat call
	// blocks while the disk hangs.
	fileBytes atomic.Int64
}

// durableState identifies a version of the state that is durable on disk.
type durableState struct {
	seq  uint64
	meta schema.Meta
}

type flushCounters struct {
	count, records, nanos atomic.Uint64
}

// OpenState opens or creates the state in cfg.Dir. It drops a full transfer that was staged but not
// swapped in. It returns command.ErrCorrupt if the file is truncated or does not match its
// checksums.
func OpenState(cfg StateConfig) (*State, error) {
	s, err := newState(cfg)
	if err != nil {
		return nil, err
	}

	if kept, err := datadir.ClearIncoming(cfg.Dir); err != nil {
		return nil, fmt.Errorf("remove unfinished state transfer: %w", err)
	} else if kept {
		s.transfers.resumable.Store(true)
		s.transfers.ended.Store(new(time.Now()))
	}
	if err := pages.RemoveFile(filepath.Join(cfg.Dir, datadir.RewriteFile)); err != nil {
		return nil, fmt.Errorf("remove unfinished rewrite: %w", err)
	}
	if err := os.RemoveAll(filepath.Join(cfg.Dir, datadir.ScratchDir)); err != nil {
		return nil, fmt.Errorf("remove unfinished restore: %w", err)
	}

	file, m, members, err := statefile.Open(filepath.Join(cfg.Dir, datadir.StateFile), s.cfg.MaxData)
	if err != nil {
		return nil, err
	}
	if err := s.openMarker(m); err != nil {
		_ = file.Close()
		return nil, err
	}
	// Make the directory entries of both files as durable as their contents.
	if err := atomicfile.Sync(cfg.Dir); err != nil {
		_ = file.Close()
		s.marker.Abandon()
		return nil, fmt.Errorf("sync data directory: %w", err)
	}

	s.attach(file)
	s.updateFileSize()
	s.current.Store(&stateVersion{active: newMemtable(), meta: m, members: members, file: file})
	s.durable.Store(&durableState{meta: m})
	if err := s.loadSavedDelta(); err != nil {
		_ = file.Close()
		s.marker.Abandon()
		return nil, err
	}
	for _, path := range s.paths() {
		cfg.Disk.WatchPath(path)
	}

	s.running.Go(s.runFlusher)
	s.running.Go(s.runMarkerSync)
	s.running.Go(s.runRewriter)
	s.running.Go(s.runScrub)
	s.running.Go(s.runReclaimer)
	return s, nil
}

// newState returns a State that has no file yet.
func newState(cfg StateConfig) (*State, error) {
	cfg, err := cfg.validate()
	if err != nil {
		return nil, err
	}
	s := &State{
		cfg: cfg, log: cfg.Log, idle: marker.LoadIdle(filepath.Join(cfg.Dir, datadir.IdleFile)),
		flushSignal: make(chan struct{}, 1),
		applied:     newWaitlist(), revised: newWaitlist(), corruptionFound: make(chan struct{}, 1), omitsPast: pastDominates,
	}
	if cfg.Rescue {
		s.spare = newSpareFile(cfg.Dir)
	}
	s.ctx, s.stop = context.WithCancel(context.Background())
	return s, nil
}

// attach connects a file to the state's corruption reporting and disk monitoring.
func (s *State) attach(f *statefile.File) {
	f.Corruption.Attach(s.corruptionFound, s.log)
	f.Disk = s.cfg.Disk
	if s.cfg.Rescue {
		f.RebuildBranches()
		s.outdateSpare()
	}
}

// paths returns the paths of the files that stay open as long as the state does.
func (s *State) paths() []string {
	return []string{filepath.Join(s.cfg.Dir, datadir.StateFile), filepath.Join(s.cfg.Dir, datadir.MarkerFile)}
}

func (s *State) openMarker(m schema.Meta) error {
	boot := marker.BootID()
	mk, last, found, err := marker.Open(filepath.Join(s.cfg.Dir, datadir.MarkerFile), boot, s.cfg.MinMarker)
	if err != nil {
		return err
	}
	s.marker = mk
	mk.Disk = s.cfg.Disk
	s.started = max(last.Index, m.Applied)
	s.startedClean = m.Applied == 0
	if found {
		s.startedClean, s.wasClosed = last.Clean || last.Boot == boot, last.Clean
	}
	if !s.startedClean {
		s.log.Warn("the host was not shut down cleanly: until this node catches up, its reads may return older data than before",
			"known-index", s.started)
	}
	return nil
}

// Close stops the background goroutines, flushes the memtables, and waits for open views to be
// closed. Later batches and views fail with command.ErrStopping.
func (s *State) Close() error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil
	}
	s.closed = true
	s.progress.Notify()
	s.mu.Unlock()

	s.stop()
	for _, path := range s.paths() {
		s.cfg.Disk.UnwatchPath(path)
	}
	s.applied.close()
	s.revised.close()
	s.watches.WakeAll()
	s.running.Wait()
	if s.readOnly {
		return s.closeWithin(s.current.Load().file, viewsLimit)
	}

	if s.transfers.receiving.TryLock() { // otherwise ReceiveTransfer cleans up
		s.suspendIncoming()
		s.transfers.receiving.Unlock()
	}
	if s.transfers.rewriting.TryLock() { // otherwise Backfill cleans up
		s.dropPast()
		s.transfers.rewriting.Unlock()
	}
	_ = os.Remove(filepath.Join(s.cfg.Dir, datadir.ScratchDir)) // empty unless a restore was interrupted

	err := s.flushOnce()
	s.flushing.Lock() // wait for a running swap
	defer s.flushing.Unlock()
	err = cmp.Or(err, s.closeWithin(s.current.Load().file, viewsLimit))
	err = cmp.Or(err, s.marker.Close(err == nil))

	if errors.Is(err, command.ErrCorrupt) {
		// The Raft log still has the changes that could not be flushed, and the next start handles
		// the corruption.
		s.log.Warn("closing the state file without the latest changes, which remain in the Raft log", "error", err)
		return nil
	}
	if err != nil {
		return fmt.Errorf("close state: %w", err)
	}
	return nil
}

// viewsLimit is how long Close waits for open views.
const viewsLimit = 15 * time.Second

// closeWithin closes the file after its last view is closed. If a view stays open beyond limit,
// the file stays mapped, because unmapping it under a reader would crash the process.
func (s *State) closeWithin(f *statefile.File, limit time.Duration) error {
	done := make(chan error, 1)
	go func() {
		err := f.CloseWhenUnused()
		s.transfers.closing.Wait()
		done <- err
	}()
	select {
	case err := <-done:
		return err
	case <-time.After(limit):
		return fmt.Errorf("a view is still open after %v", limit)
	}
}

// Err returns the error that made the store fail permanently, such as a failed flush or marker
// write, or nil. After such an error nothing can be applied, but views still work.
func (s *State) Err() error {
	if p := s.failure.Load(); p != nil {
		return *p
	}
	return nil
}

// failWith fails the store permanently with err, unless it has already failed. It returns the first
// such error.
func (s *State) failWith(err error) error {
	if s.failure.CompareAndSwap(nil, &err) {
		s.log.Error("the state file can no longer be written", "error", err)
		s.cfg.Disk.Fail(err)
		s.mu.Lock()
		s.progress.Notify()
		s.mu.Unlock()
	}
	return s.Err()
}

// usable returns nil if the state file may be written, or else the reason why not.
func (s *State) usable() error {
	if err := s.Err(); err != nil {
		return err
	}
	if s.isClosed() {
		return command.ErrStopping
	}
	if s.readOnly {
		return errReadOnly
	}
	return nil
}

// sleep waits for d. It returns command.ErrStopping if the state is closed first.
func (s *State) sleep(d time.Duration) error {
	if !retry.Sleep(s.ctx, d) {
		return command.ErrStopping
	}
	return nil
}

func (s *State) isClosed() bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.closed
}

// View returns a consistent view of everything published so far.
func (s *State) View() (command.View, error) {
	v, err := s.view()
	if err != nil {
		return nil, err
	}
	return v, nil
}

func (s *State) view() (*View, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.closed {
		return nil, command.ErrStopping
	}
	ver := s.current.Load()
	v, err := newView(ver)
	if err != nil {
		return nil, err
	}
	if ver.ahead {
		v.limit = ver.meta.Revision
	}
	v.spare = s.spare
	return v, nil
}

// beginTx opens a file transaction for a batch. The file may have been flushed or rewritten since
// the batch began. That is harmless, because any newer changes in the file are also in the batch's
// memtables.
func (s *State) beginTx() (*statefile.Tx, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.closed {
		return nil, command.ErrStopping
	}
	return s.current.Load().file.Begin()
}

// Get returns the newest record of key, like View.Get. It does not open a view if the key is in a
// memtable. It returns command.ErrKeyNotFound if the key does not exist, and command.ErrCorrupt if
// its data is corrupt.
func (s *State) Get(key string) (command.Record, error) {
	ver := s.current.Load()
	c, ok := ver.active.get(key)
	if !ok {
		c, ok = ver.immutable.get(key)
	}
	if ok && c.Rec.TTL == 0 {
		if c.Deleted {
			return command.Record{}, command.ErrKeyNotFound
		}
		return c.Rec, nil
	}
	v, err := s.view()
	if err != nil {
		return command.Record{}, err
	}
	defer v.Close()
	return v.Get(key)
}

// Applied returns the Raft index and term of the last entry that is visible in views. Only command
// and configuration entries count.
func (s *State) Applied() (index, term uint64) {
	m := &s.current.Load().meta
	return m.Applied, m.AppliedTerm
}

// Durable returns the Raft index up to which the state file holds all entries.
func (s *State) Durable() uint64 { return s.durable.Load().meta.RaftIndex }

// Revision returns the current revision.
func (s *State) Revision() uint64 { return s.current.Load().meta.Revision }

func (s *State) appliedIndex() uint64 { return s.current.Load().meta.Applied }

// Head is a consistent summary of the state's current position.
type Head struct {
	Applied, AppliedTerm uint64
	Revision             uint64
	// Lineage is a hash of all changes. It is comparable between states with equal Revision.
	Lineage command.Lineage
	// Hash covers the replicated data that does not belong to any revision, such as entry times and
	// the compaction point. It is comparable between states with equal Applied.
	Hash    command.Lineage
	Cluster command.Cluster
}

// Head returns the state's current position.
func (s *State) Head() Head {
	m := &s.current.Load().meta
	return Head{
		Applied: m.Applied, AppliedTerm: m.AppliedTerm, Revision: m.Revision,
		Lineage: command.Lineage(m.Lineage), Hash: command.Lineage(m.Hash), Cluster: m.Cluster,
	}
}

// Members lists all members, ordered by ID, without opening a view.
func (s *State) Members() []command.Member { return memberList(s.current.Load().members) }

// WaitApplied waits until the entry at index is visible in views. If the wait ends earlier, it
// returns the context's error or command.ErrStopping.
func (s *State) WaitApplied(ctx context.Context, index uint64) error {
	return s.applied.wait(ctx, index, s.appliedIndex)
}

// WaitRevision is like WaitApplied, but waits for revision rev.
func (s *State) WaitRevision(ctx context.Context, rev uint64) error {
	return s.revised.wait(ctx, rev, s.Revision)
}

// Stamp returns the cluster time and the wall time of the last applied command entry.
func (s *State) Stamp() (command.Stamp, time.Time) {
	m := &s.current.Load().meta
	return m.Stamp, time.Unix(0, m.Wall)
}

// Configuration returns the last Raft configuration that the state has seen, and the index of its
// entry. The index is 0 if there is none.
func (s *State) Configuration() (raft.Configuration, uint64) {
	m := &s.current.Load().meta
	return m.Configuration(), m.ConfIndex
}

// Marker returns the highest index that had been applied before the last stop, as found by
// OpenState. A node must apply its log up to that index before it serves reads. clean is false if
// the machine lost power or the marker was lost, in which case earlier reads may have seen later
// entries.
func (s *State) Marker() (index uint64, clean bool) { return s.started, s.startedClean }

// WasClosed reports whether the previous process closed the state. It is false after a crash, and for a copy of
// a running node's disk.
func (s *State) WasClosed() bool { return s.wasClosed }

// RecordFresh records the wall time at which the current state was known to be fresh. The time is
// stored in the commit marker. It survives a process crash immediately, and a power loss after the
// next background sync.
func (s *State) RecordFresh(wall time.Time) {
	_ = s.checkMarkerWrite(s.marker.SetWall(wall.UnixNano())) // the error is recorded in the State
}

// checkMarkerWrite returns the result of a write to the commit marker. Any error other than
// command.ErrStopping fails the store permanently.
func (s *State) checkMarkerWrite(err error) error {
	if err == nil || errors.Is(err, command.ErrStopping) {
		return err
	}
	return s.failWith(fmt.Errorf("write commit marker: %w", err))
}

// LastFresh returns the latest time passed to RecordFresh, including before a restart, or the zero
// time if there is none.
func (s *State) LastFresh() time.Time {
	if wall := s.certifiedAt(s.marker.LastWall(), &s.current.Load().meta); wall != 0 {
		return time.Unix(0, wall)
	}
	return time.Time{}
}

// publish makes the batch's result the current version.
func (s *State) publish(b *Batch) error {
	active, base := b.top, b.base.active
	s.mu.Lock()
	for s.current.Load().active != base {
		// The flusher has frozen the memtable on which the batch began. Only one batch runs at a
		// time, so the new active memtable is still empty. Move the batch's changes there without
		// blocking readers.
		base = s.current.Load().active
		s.mu.Unlock()
		active = newMemtable()
		for _, c := range b.top.history[b.own:] {
			active.add(c)
		}
		s.mu.Lock()
	}
	if s.closed {
		s.mu.Unlock()
		return command.ErrStopping
	}

	ver := s.current.Load()
	size := b.top.bytes - b.base.active.bytes
	if size > s.cfg.BufferBytes {
		active.large = max(active.large, size)
	}
	n := &stateVersion{seq: ver.seq + 1, active: active, immutable: ver.immutable, meta: b.meta, members: b.members, file: ver.file}
	n.meta.Raise(b.meta.Applied, b.meta.AppliedTerm, nil, 0)
	n.meta.Raise(ver.meta.RaftIndex, ver.meta.RaftTerm, ver.meta.Conf, ver.meta.ConfIndex)
	first := n.active.since.IsZero()
	if first {
		n.active.since = time.Now()
	}

	s.current.Store(n)
	s.quotas = b.quotas.at(&n.meta)
	if b.settings {
		s.settingsChanges.Add(1)
	}
	s.mu.Unlock()

	s.applied.advance(n.meta.Applied)
	s.revised.advance(n.meta.Revision)
	s.wakeWatches(b.top.history[b.own:])
	s.addDebt(size)
	if b.access && s.cfg.Rescue {
		s.wantDurable(n.seq)
	} else if first || s.readyToFlush(n) {
		s.wakeFlusher()
	}
	return nil
}

// markerSyncPeriod limits how far a power loss can take the index in the commit marker back.
const markerSyncPeriod = time.Second

// runMarkerSync runs periodically until the state is closed. It syncs the commit marker and the
// checksum file, trims the read cache, and renews the shared read transaction.
func (s *State) runMarkerSync() {
	retry.Every(s.ctx, markerSyncPeriod, func() {
		_ = s.syncMarker() // the error is recorded in the State
		file, _ := s.durableFile()
		file.Maintain(&s.flushing)
	})
}

// syncMarker syncs the commit marker if that is due. An error fails the store permanently.
func (s *State) syncMarker() error {
	if !s.marker.SyncDue() {
		return nil
	}
	if err := s.marker.Sync(); err != nil {
		return s.failWith(fmt.Errorf("sync commit marker: %w", err))
	}
	return nil
}

// StateStats holds the state's figures for metrics.
type StateStats struct {
	Keys           uint64 // live user keys
	HistoryRecords uint64 // retained changes, in the file and in memory
	Revision       uint64
	OldestRevision uint64
	BufferBytes    int64 // size of the changes that are not yet in the file
	BufferRecords  int
	FileBytes      int64 // length of the state file
	Flushes        uint64
	FlushedRecords uint64
	FlushTime      time.Duration // total for all flushes
	DurableIndex   uint64        // Raft index up to which the file is current
	Scrubbed       time.Time     // end of the last complete scrub; zero if there was none
}

// Stats returns figures for metrics. It is cheap, and never waits for the disk.
func (s *State) Stats() StateStats {
	ver := s.current.Load()
	st := StateStats{
		Keys: ver.meta.Keys - ver.meta.SystemKeys, HistoryRecords: ver.file.Local().Records, Revision: ver.meta.Revision, OldestRevision: ver.meta.Oldest,
		BufferBytes: ver.active.bytes, BufferRecords: len(ver.active.history),
		Flushes: s.flushed.count.Load(), FlushedRecords: s.flushed.records.Load(), FlushTime: time.Duration(s.flushed.nanos.Load()),
		DurableIndex: s.durable.Load().meta.RaftIndex, FileBytes: s.fileBytes.Load(),
	}
	st.HistoryRecords += uint64(len(ver.active.history))
	if ver.immutable != nil {
		st.BufferBytes += ver.immutable.bytes
		st.BufferRecords += len(ver.immutable.history)
		st.HistoryRecords += uint64(len(ver.immutable.history))
	}
	if at := s.scrubbed.Load(); at != 0 {
		st.Scrubbed = time.Unix(0, at)
	}
	return st
}

// updateFileSize refreshes fileBytes after a write to the state file.
func (s *State) updateFileSize() {
	if info, err := os.Stat(filepath.Join(s.cfg.Dir, datadir.StateFile)); err == nil {
		s.fileBytes.Store(info.Size())
	}
}
