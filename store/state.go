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
	"github.com/holdfast-db/holdfast/internal/util/wake"
	"github.com/holdfast-db/holdfast/store/disk"
)

// StateConfig says where the state lives and how much of it may wait in memory.
type StateConfig struct {
	// Dir is the data directory. It must exist and be used by one process only.
	Dir string
	// BufferBytes bounds the changes in memory before they are flushed into the
	// file; 48 MiB when zero. A larger buffer makes fewer, larger flushes and a
	// longer replay of the log after a crash. Together with a flush under way twice
	// as much may be held; then applying waits. A delta takes up to three times as
	// much until it has been flushed.
	BufferBytes int64
	// BufferAge bounds how long a change stays in memory only; 1 s when zero.
	// It costs one synced transaction per age while there are writes.
	BufferAge time.Duration
	// ScrubPeriod is how long one pass over everything in the file may take, which
	// looks for damage that no reader has met yet; 0 is never.
	ScrubPeriod time.Duration
	// MaxData is how many bytes of address space to reserve for the file; 64 GiB
	// when zero. A file that grows beyond it still works, but each further step
	// waits for all open views.
	MaxData int64
	// RewriteFree is how many bytes of the file must be free, and more than half
	// of it, before it is rewritten to a smaller one; 64 MiB when zero.
	RewriteFree int64
	// PresentFirst has a state that is empty ask for the present first: what is needed of
	// the past is then fetched by Backfill.
	PresentFirst bool
	// Disk, when given, is told of what is under way on the disk, and says how much
	// space there is.
	Disk *disk.Disk
	// Log may be nil.
	Log hclog.Logger
}

func (c StateConfig) validate() (StateConfig, error) {
	c.BufferBytes = cmp.Or(c.BufferBytes, 48<<20)
	c.BufferAge = cmp.Or(c.BufferAge, time.Second)
	c.MaxData = cmp.Or(c.MaxData, 64<<30)
	c.RewriteFree = cmp.Or(c.RewriteFree, 64<<20)
	if c.Log == nil {
		c.Log = hclog.NewNullLogger()
	}
	switch {
	case c.Dir == "":
		return c, errors.New("store: StateConfig.Dir is empty")
	case c.BufferBytes < 0 || c.BufferAge < 0 || c.MaxData < 0 || c.RewriteFree < 0 || c.ScrubPeriod < 0:
		return c, errors.New("store: sizes and ages of StateConfig must not be negative")
	}
	return c, nil
}

// State is the replicated state of a node: a bbolt file with memtables of newer
// changes over it in memory. Batches add to the newest memtable; the flusher writes
// memtables into the file; views read both as one.
//
// The file is crash-safe at every moment: it holds the state at one Raft index,
// and that index, together. What was applied since is applied again from the
// log.
//
// Goroutines: runFlusher, runMarkerSync, runRewriter, runScrub and runReclaimer live from OpenState to
// Close; runRestoreAhead as long as the pieces of an archive are there; a short one per
// swapped-out file closes it after its last view.
//
// Locks are taken in this order: applying, flushing, copying, mu.
type State struct {
	cfg    StateConfig
	log    hclog.Logger
	marker *marker
	// started is the marker as it was found, fixed at OpenState.
	started      uint64
	startedClean bool

	// applying is held by the batch, and by a swap.
	applying sync.Mutex
	arena    arena // guarded by applying

	// flushing is held from the moment a memtable becomes immutable to its drop, unless the flush
	// waits for space, and by a swap.
	flushing sync.Mutex

	// mu makes taking a view one step: it is held shared while the snapshot and
	// file transaction are taken, and exclusively while current is replaced.
	mu      sync.RWMutex
	current atomic.Pointer[snapshot]
	// durable is what the file holds; it changes under mu.
	durable  atomic.Pointer[durableState]
	progress wake.Signal // of the flusher
	closed   bool        // guarded by mu

	failure     atomic.Pointer[error]
	unwritable  atomic.Pointer[stateFile] // the file that a flush found damaged
	damageFound chan struct{}             // holds one
	scrubbed    atomic.Int64              // Unix ns of the end of the last whole pass
	// wanted is the highest seq that someone waits for to become durable.
	wanted      atomic.Uint64
	flushSignal chan struct{}
	stop        chan struct{}
	running     sync.WaitGroup

	applied, revised *waitlist
	watches          watches
	settingsChanges  atomic.Uint64 // see SettingsChanged
	mirrors          mirrorCache

	copies  copies
	holds   holdBudget
	garbage garbageScan
	ahead   restoresAhead
	flushed flushCounters
	// leavesPast is muchPast, but in tests.
	leavesPast func(past, present uint64) bool
	// noHoles is set once the file system has refused to punch a hole.
	noHoles atomic.Bool
	// fileBytes is the length of the state file after the last change: to ask the system
	// may take as long as the disk hangs.
	fileBytes atomic.Int64
}

// durableState is what the state file holds.
type durableState struct {
	seq  uint64
	meta meta
}

type flushCounters struct {
	count, records, nanos atomic.Uint64
}

// OpenState opens or creates the state in cfg.Dir. A copy that was staged but
// not swapped in is dropped. Errors: command.ErrDamaged when the file is cut
// short or does not match its checksums.
func OpenState(cfg StateConfig) (*State, error) {
	cfg, err := cfg.validate()
	if err != nil {
		return nil, err
	}
	s := &State{
		cfg: cfg, log: cfg.Log,
		flushSignal: make(chan struct{}, 1), stop: make(chan struct{}),
		applied: newWaitlist(), revised: newWaitlist(), damageFound: make(chan struct{}, 1), leavesPast: muchPast,
	}
	if err := os.RemoveAll(filepath.Join(cfg.Dir, incomingName)); err != nil {
		return nil, fmt.Errorf("remove unfinished copy: %w", err)
	}
	if err := removeState(filepath.Join(cfg.Dir, rewriteName)); err != nil {
		return nil, fmt.Errorf("remove unfinished rewrite: %w", err)
	}
	if err := os.RemoveAll(filepath.Join(cfg.Dir, archivesName)); err != nil {
		return nil, fmt.Errorf("remove unfinished restore: %w", err)
	}
	file, m, members, err := openStateFile(filepath.Join(cfg.Dir, stateName), cfg.MaxData)
	if err != nil {
		return nil, err
	}
	if err := s.openMarker(m); err != nil {
		_ = file.close()
		return nil, err
	}
	// The names of both files last as long as what they hold.
	if err := disk.SyncPath(cfg.Dir); err != nil {
		_ = file.close()
		_ = s.marker.file.Close()
		return nil, fmt.Errorf("sync data directory: %w", err)
	}
	file.damage.attach(s.damageFound, s.log)
	file.disk = cfg.Disk
	s.measure()
	s.current.Store(&snapshot{active: newMemtable(), meta: m, members: members, file: file})
	s.durable.Store(&durableState{meta: m})
	if err := s.loadKeptDelta(); err != nil {
		_ = file.close()
		_ = s.marker.file.Close()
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

// paths are those of the files that are open for as long as the state is.
func (s *State) paths() []string {
	return []string{filepath.Join(s.cfg.Dir, stateName), filepath.Join(s.cfg.Dir, markerName)}
}

func (s *State) openMarker(m meta) error {
	boot := thisBoot()
	mk, last, found, err := openMarker(filepath.Join(s.cfg.Dir, markerName), boot)
	if err != nil {
		return err
	}
	s.marker = mk
	mk.disk = s.cfg.Disk
	s.started = max(last.index, m.Applied)
	switch {
	case found:
		s.startedClean = last.clean || last.boot == boot
	default:
		s.startedClean = m.Applied == 0
	}
	if !s.startedClean {
		s.log.Warn("the machine stopped without warning: reads of this node may be older than ones it answered before",
			"known-index", s.started)
	}
	return nil
}

// Close flushes what is in memory, waits for open views to be closed and ends
// the goroutines. Batches and views asked for later get command.ErrStopping.
func (s *State) Close() error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil
	}
	s.closed = true
	s.progress.Notify()
	s.mu.Unlock()
	close(s.stop)
	for _, path := range s.paths() {
		s.cfg.Disk.UnwatchPath(path)
	}
	s.applied.close()
	s.revised.close()
	s.watches.wakeAll()
	s.running.Wait()
	if s.copies.receiving.TryLock() { // else the receiver does it
		s.dropIncoming()
		s.copies.receiving.Unlock()
	}
	if s.copies.rewriting.TryLock() { // else Backfill does it
		s.dropPast()
		s.copies.rewriting.Unlock()
	}
	_ = os.Remove(filepath.Join(s.cfg.Dir, archivesName)) // empty, unless a restore is cut short
	err := s.flushOnce()
	s.flushing.Lock() // a swap that was under way has ended
	defer s.flushing.Unlock()
	if rerr := s.retireWithin(s.current.Load().file, 15*time.Second); err == nil {
		err = rerr
	}
	if merr := s.marker.close(err == nil); err == nil {
		err = merr
	}
	if errors.Is(err, command.ErrDamaged) {
		// The log still has what the file could not take, and the next start sees to the rest.
		s.log.Warn("the state is closed as the file has it", "error", err)
		return nil
	}
	if err != nil {
		return fmt.Errorf("close state: %w", err)
	}
	return nil
}

// retireWithin closes the file after its last view. A view that outlives the
// limit keeps the file mapped: to unmap it under a reader would end the process.
func (s *State) retireWithin(f *stateFile, limit time.Duration) error {
	done := make(chan error, 1)
	go func() {
		err := f.retire()
		s.copies.retiring.Wait()
		done <- err
	}()
	select {
	case err := <-done:
		return err
	case <-time.After(limit):
		return fmt.Errorf("a view is still open after %v", limit)
	}
}

// Err is the error that made the store fail for good: a flush or a write of the
// marker did not succeed. Nothing can be applied any more; views still work.
// It is nil while all is well.
func (s *State) Err() error {
	if p := s.failure.Load(); p != nil {
		return *p
	}
	return nil
}

// failWith records the first error that ends the store's life and returns it.
func (s *State) failWith(err error) error {
	if s.failure.CompareAndSwap(nil, &err) {
		s.log.Error("state cannot be written any more", "error", err)
		s.cfg.Disk.Fail(err)
		s.mu.Lock()
		s.progress.Notify()
		s.mu.Unlock()
	}
	return s.Err()
}

// usable says why the state file is not to be written any more; nil when it is.
func (s *State) usable() error {
	if err := s.Err(); err != nil {
		return err
	}
	if s.isClosed() {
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
	snap := s.current.Load()
	v, err := newView(snap)
	if err != nil {
		return nil, err
	}
	if snap.ahead {
		v.limit = snap.meta.Revision
	}
	return v, nil
}

// beginTx opens a transaction of the file for a batch. It may be newer than the
// snapshot the batch began on, by memtables that snapshot has in memory; and
// another file, with the same in it.
func (s *State) beginTx() (*fileTx, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.closed {
		return nil, command.ErrStopping
	}
	return s.current.Load().file.begin()
}

// Get returns the newest record of a key, as View().Get does, and without a
// view when the key is in memory. Errors: command.ErrKeyNotFound,
// command.ErrDamaged.
func (s *State) Get(key string) (command.Record, error) {
	snap := s.current.Load()
	c, ok := snap.active.get(key)
	if !ok {
		c, ok = snap.immutable.get(key)
	}
	if ok {
		if c.deleted {
			return command.Record{}, command.ErrKeyNotFound
		}
		return c.rec, nil
	}
	v, err := s.view()
	if err != nil {
		return command.Record{}, err
	}
	defer v.Close()
	return v.Get(key)
}

// Applied is the Raft index and term of the last entry that is visible in
// views. Only commands and configurations count.
func (s *State) Applied() (index, term uint64) {
	m := &s.current.Load().meta
	return m.Applied, m.AppliedTerm
}

// Durable is the Raft index up to which the state file holds all entries.
func (s *State) Durable() uint64 { return s.durable.Load().meta.RaftIndex }

// Revision is the store's counter now.
func (s *State) Revision() uint64 { return s.current.Load().meta.Revision }

func (s *State) appliedIndex() uint64 { return s.current.Load().meta.Applied }

// Head is where the state stands; all of it belongs to one moment.
type Head struct {
	Applied, AppliedTerm uint64
	Revision             uint64
	// Lineage covers what steps revisions; compare it at equal Revision.
	Lineage command.Lineage
	// Hash covers what steps none; compare it at equal Applied.
	Hash    command.Lineage
	Cluster command.Cluster
}

// Head returns where the state stands now.
func (s *State) Head() Head {
	m := &s.current.Load().meta
	return Head{
		Applied: m.Applied, AppliedTerm: m.AppliedTerm, Revision: m.Revision,
		Lineage: command.Lineage(m.Lineage), Hash: command.Lineage(m.Hash), Cluster: m.Cluster,
	}
}

// Members lists all members, ordered by ID, without opening a view.
func (s *State) Members() []command.Member { return memberList(s.current.Load().members) }

// WaitApplied waits until the entry at index is visible in views. It returns at
// once when it is, else the context's error or command.ErrStopping.
func (s *State) WaitApplied(ctx context.Context, index uint64) error {
	return s.applied.wait(ctx, index, s.appliedIndex)
}

// WaitRevision waits until rev is visible in views; else as WaitApplied.
func (s *State) WaitRevision(ctx context.Context, rev uint64) error {
	return s.revised.wait(ctx, rev, s.Revision)
}

// Stamp is the cluster time of the last applied command entry, and its wall
// time.
func (s *State) Stamp() (command.Stamp, time.Time) {
	m := &s.current.Load().meta
	return m.Stamp, time.Unix(0, m.Wall)
}

// Configuration is the last Raft configuration the state has seen, and the
// index of its entry; 0 when there was none.
func (s *State) Configuration() (raft.Configuration, uint64) {
	m := &s.current.Load().meta
	return m.configuration(), m.ConfIndex
}

func (m *meta) configuration() raft.Configuration {
	if len(m.Conf) == 0 {
		return raft.Configuration{}
	}
	return raft.DecodeConfiguration(m.Conf)
}

// raise makes the state stand for a Raft index above the last entry it saw, and
// for a configuration. Neither ever goes back.
func (m *meta) raise(index, term uint64, conf []byte, confIndex uint64) (raised bool) {
	if index > m.RaftIndex {
		m.RaftIndex, m.RaftTerm, raised = index, term, true
	}
	if confIndex > m.ConfIndex && confIndex <= m.RaftIndex {
		m.ConfIndex, m.Conf, raised = confIndex, conf, true
	}
	return raised
}

// Marker is the highest index that was handed to the state before the last
// stop, as found by OpenState: before it answers reads, a node applies its own
// log that far. clean is false when the machine lost power (or the marker), so
// that reads may have gone further than index.
func (s *State) Marker() (index uint64, clean bool) { return s.started, s.startedClean }

// Certify notes the wall-clock moment at which the present state was known to
// be fresh. It is stored beside the marker: it survives a crash of the process
// at once, and a loss of power after the next sync in the background.
func (s *State) Certify(wall time.Time) {
	_ = s.marked(s.marker.setWall(wall.UnixNano())) // kept as the store's error
}

// marked passes on the outcome of a write to the marker. Any but that of a
// closed one ends the store's life.
func (s *State) marked(err error) error {
	if err == nil || errors.Is(err, command.ErrStopping) {
		return err
	}
	return s.failWith(fmt.Errorf("write commit marker: %w", err))
}

// LastCertified is the newest moment given to Certify, also before a restart;
// zero when there never was one.
func (s *State) LastCertified() time.Time {
	if wall := s.marker.lastWall(); wall != 0 {
		return time.Unix(0, wall)
	}
	return time.Time{}
}

// publish makes a batch the current snapshot.
func (s *State) publish(b *Batch) error {
	active, base := b.top, b.base.active
	s.mu.Lock()
	for s.current.Load().active != base {
		// The memtable the batch began on has become immutable meanwhile. Since batches
		// come one at a time, the active one is still empty. Readers need not wait
		// while the changes move there.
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
	snap := s.current.Load()
	if size := b.top.bytes - b.base.active.bytes; size > s.cfg.BufferBytes {
		active.large = max(active.large, size)
	}
	n := &snapshot{seq: snap.seq + 1, active: active, immutable: snap.immutable, meta: b.meta, members: b.members, file: snap.file}
	n.meta.raise(b.meta.Applied, b.meta.AppliedTerm, nil, 0)
	n.meta.raise(snap.meta.RaftIndex, snap.meta.RaftTerm, snap.meta.Conf, snap.meta.ConfIndex)
	first := n.active.since.IsZero()
	if first {
		n.active.since = time.Now()
	}
	s.current.Store(n)
	if b.settings {
		s.settingsChanges.Add(1)
	}
	s.mu.Unlock()
	s.applied.advance(n.meta.Applied)
	s.revised.advance(n.meta.Revision)
	s.watches.wake(b.top.history[b.own:])
	if first || s.ripe(n) {
		s.wakeFlusher()
	}
	return nil
}

// runMarkerSync syncs the marker, and the checksums of the state file, every BufferAge, until
// stop. It trims the read cache, and renews the shared read transaction, as often.
func (s *State) runMarkerSync() {
	tick := time.NewTicker(s.cfg.BufferAge)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			if err := s.marker.sync(); err != nil {
				_ = s.failWith(fmt.Errorf("sync commit marker: %w", err))
			}
			file, _ := s.filed()
			file.sums.file.sync(&s.flushing)
			file.trimCache()
			file.sharing.renew()
		case <-s.stop:
			return
		}
	}
}

// StateStats are figures of the state for metrics.
type StateStats struct {
	Keys           uint64 // live keys
	HistoryRecords uint64 // changes kept, in file and memory
	Revision       uint64
	OldestRevision uint64
	BufferBytes    int64 // changes in memory that are not durable in the file
	BufferRecords  int
	FileBytes      int64 // length of the state file
	Flushes        uint64
	FlushedRecords uint64
	FlushTime      time.Duration // sum over all flushes
	DurableIndex   uint64        // Raft index the state file stands for
	Scrubbed       time.Time     // when everything had been read last; zero when never
}

// Stats returns figures for metrics. It is cheap, and never waits for the disk.
func (s *State) Stats() StateStats {
	snap := s.current.Load()
	st := StateStats{
		Keys: snap.meta.Keys - snap.meta.SystemKeys, HistoryRecords: snap.file.local().Records, Revision: snap.meta.Revision, OldestRevision: snap.meta.Oldest,
		BufferBytes: snap.active.bytes, BufferRecords: len(snap.active.history),
		Flushes: s.flushed.count.Load(), FlushedRecords: s.flushed.records.Load(), FlushTime: time.Duration(s.flushed.nanos.Load()),
		DurableIndex: s.durable.Load().meta.RaftIndex, FileBytes: s.fileBytes.Load(),
	}
	st.HistoryRecords += uint64(len(snap.active.history))
	if snap.immutable != nil {
		st.BufferBytes += snap.immutable.bytes
		st.BufferRecords += len(snap.immutable.history)
		st.HistoryRecords += uint64(len(snap.immutable.history))
	}
	if at := s.scrubbed.Load(); at != 0 {
		st.Scrubbed = time.Unix(0, at)
	}
	return st
}

// measure notes the length of the state file, after something was written to it.
func (s *State) measure() {
	if info, err := os.Stat(filepath.Join(s.cfg.Dir, stateName)); err == nil {
		s.fileBytes.Store(info.Size())
	}
}
