// Package groupcommit combines concurrent writes on the Raft leader into shared log entries.
//
// A Group queues the writes (queue.go), decides when to propose the next entry (pacer.go), and
// returns a separate result for each write. It also lets a node that forwarded a write find out
// whether the write can still be applied (Group.Fence).
package groupcommit

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/logentry"
	"github.com/holdfast-db/holdfast/internal/util/deadline"
)

// Config configures a Group.
type Config struct {
	// Apply submits an encoded log entry to Raft.
	Apply func(entry []byte) raft.ApplyFuture
	// Stamp returns the cluster time and the wall-clock time to store in a new entry.
	Stamp func() (command.Stamp, time.Time)
	// Admit returns an error if a write must not be proposed now. It is called with the group's
	// mutex held. It is called a second time for a write that was left in the queue by a full
	// entry, because that entry may have used up the disk space. If Admit is nil, all writes are
	// admitted.
	Admit func(w Write) error
	// MaxInFlight is the maximum number of entries that have been submitted to Raft and have not
	// completed.
	MaxInFlight int
}

// New returns a Group that rejects all writes until Lead is called.
func New(cfg Config) *Group { return &Group{cfg: cfg} }

// Group implements group commit. Writes that arrive while entries are in flight share the next log
// entry, so that one log append, disk sync and round trip serves many writes. An idle group
// proposes a write immediately. Under load, the pacer decides when to propose the next entry.
//
// Only the log entry is shared. Each write keeps its own command, revision and result.
//
// A write is bound to one term, and is only placed in an entry for that term. The entry records the
// term too, because this node may lose and regain leadership before Raft appends the entry.
type Group struct {
	cfg Config

	mu       sync.Mutex
	term     uint64        // guarded by mu; the term in which this node leads, or 0
	locked   bool          // guarded by mu; Lock is blocking new writes
	inDoubt  bool          // guarded by mu; an entry of this term has an unknown outcome
	failed   time.Time     // guarded by mu; when an entry last failed to commit
	pending  []*proposal   // guarded by mu; in order of arrival
	bytes    int           // guarded by mu; total size of the pending writes
	backlog  bool          // guarded by mu; the last entry could not take all pending writes
	inFlight []*batch      // guarded by mu; one for each goroutine in run
	pacer    pacer         // guarded by mu
	overdue  *time.Timer   // guarded by mu; limits the pacer's wait for more writes
	idle     chan struct{} // guarded by mu; closed when nothing is in flight
	sweeping bool          // guarded by mu; a call of sweep is scheduled
	revoked  revokedSet    // guarded by mu; writes that Fence has excluded from this term
}

// Write is a command to be added to the log.
type Write struct {
	Term     uint64 // the term for which the write is valid; 0 means any
	ID       command.ID
	Encoded  []byte          // the encoded command, including its ID
	Protocol uint32          // the protocol version that all members need, or 0
	Grows    bool            // the write may increase the size of the data
	Adds     bool            // the write may use disk space
	Deletes  bool            // the write may delete keys
	Space    uint64          // disk space that its deletes take, as far as Encoded does not show it
	Ends     string          // the session that the write destroys, if any
	Once     string          // the idempotency key, if any
	Command  command.Command // the command, without its idempotency key; may be nil for the leader's own writes
	Author   *command.Author // the verified author, if any
	Trees    command.Command // the part of the write that reads or deletes whole prefixes
	// Expires is the time at which the write is dropped if it is still queued. If it is zero, only
	// the context limits the wait.
	Expires time.Time

	Restore   string // the ID of the restore that the write commits, if any
	Restricts bool   // the write changes a restriction that a restore must not undo

	DryRun *command.DryRun // set if the write is only tried, and must not be submitted

	// SchemaVersion identifies the schemas against which the write was validated. It is 0 if none can apply.
	SchemaVersion uint64
}

// HasExpired reports whether w has reached its Expires time.
func (w *Write) HasExpired() bool { return !w.Expires.IsZero() && time.Now().After(w.Expires) }

// UntilExpiry returns a context that also ends at the Expires time of w.
func (w *Write) UntilExpiry(ctx context.Context) (context.Context, context.CancelFunc) {
	if w.Expires.IsZero() {
		return ctx, func() {}
	}
	return context.WithDeadline(ctx, w.Expires)
}

// proposal is a write that is pending or in flight, together with its result.
type proposal struct {
	Write
	arrived time.Time
	done    chan struct{}
	result  command.Result // written before done is closed
	err     error
}

// batch holds the writes that share one log entry in flight.
type batch struct {
	writes    []*proposal
	delivered sync.Once
}

// maxGroup is the maximum number of commands in one entry. It keeps the slice of results small, and
// prevents one slow command from delaying thousands of others.
const maxGroup = 1024

// Submit adds a write to the next entry and waits for its result. If the error is nil, the write is
// durable on a majority of the voters and applied on this node.
//
// After command.ErrOutcomeUnknown, the write may have been committed. Any other error means that
// the write was not applied and never will be. The other errors are command.ErrNotLeader, an error
// from Config.Admit, and command.ErrBusy, which means that the queue is full or the write timed out
// in the queue.
func (g *Group) Submit(ctx context.Context, w Write) (command.Result, error) {
	if ctx.Err() != nil {
		return command.Result{}, errDropped
	}
	p := &proposal{Write: w, arrived: time.Now(), done: make(chan struct{})}
	g.mu.Lock()
	err := g.admit(w)
	if err == nil {
		err = g.enqueue(p)
	}
	if err != nil {
		g.mu.Unlock()
		return command.Result{}, err
	}
	g.launch()
	g.mu.Unlock()
	if !deadline.Wait(ctx, p.done) {
		g.withdraw(p)
		select {
		case <-p.done:
		default:
			return command.Result{}, command.ErrOutcomeUnknown.With("no answer in time")
		}
	}
	return p.result, p.err
}

// admit returns an error if w must be rejected. The caller holds g.mu.
func (g *Group) admit(w Write) error {
	wrongTerm := g.term == 0 || (w.Term != 0 && w.Term != g.term)
	if wrongTerm || g.locked || g.revoked.has(w.ID) {
		return command.ErrNotLeader
	}
	if g.cfg.Admit == nil {
		return nil
	}
	return g.cfg.Admit(w)
}

// launch proposes the next entry in the background, if it is ready. The caller holds g.mu.
func (g *Group) launch() {
	if b := g.next(); b != nil {
		go g.run(g.term, b)
	}
}

// ready reports whether the pending writes should be proposed now. The caller holds g.mu.
func (g *Group) ready() bool {
	switch waiting, inFlight := len(g.pending), 0; {
	case waiting == 0 || len(g.inFlight) >= g.cfg.MaxInFlight:
		return false
	case waiting >= maxGroup || g.bytes >= command.MaxEntry || g.locked:
		return true
	default:
		for _, b := range g.inFlight {
			inFlight += len(b.writes)
		}
		return g.pacer.ready(waiting, inFlight)
	}
}

// next moves one entry's worth of writes from the queue into a new batch in flight. It returns nil
// if there are no writes or the entry is not ready. A batch holds at least one write, however
// large. The caller holds g.mu.
func (g *Group) next() *batch {
	if !g.ready() {
		return nil
	}
	writes, taken, size := g.pending[:0], 0, 0
	for _, p := range g.pending {
		if len(writes) == maxGroup || (len(writes) > 0 && size+len(p.Encoded) > command.MaxEntry) {
			break
		}
		taken++
		g.bytes -= len(p.Encoded)
		if g.backlog && g.cfg.Admit != nil {
			p.err = g.cfg.Admit(p.Write)
			if p.err != nil {
				close(p.done)
				continue
			}
		}
		writes, size = append(writes, p), size+len(p.Encoded)
	}
	clear(g.pending[len(writes):taken])
	g.pending = g.pending[taken:]
	g.backlog = len(g.pending) > 0
	if !g.backlog {
		g.pending = nil
	}
	if len(writes) == 0 {
		g.pacer.awaited = 0
		return nil
	}
	b := &batch{writes: writes}
	g.inFlight = append(g.inFlight, b)
	return b
}

// run commits b and then further batches, one at a time, until no batch is ready.
func (g *Group) run(term uint64, b *batch) {
	for b != nil {
		results, err := g.commit(term, b.writes)
		g.mu.Lock()
		g.completed(b) // before the writers can submit their next writes
		g.mu.Unlock()
		b.delivered.Do(func() { deliver(b.writes, results, err) })
		g.mu.Lock()
		if term == g.term && errors.Is(err, command.ErrOutcomeUnknown) {
			g.inDoubt = true
		}
		if err != nil {
			g.failed = time.Now()
		}
		g.inFlight = slices.DeleteFunc(g.inFlight, func(other *batch) bool { return other == b })
		clear(b.writes) // the queue shares this array, and would keep their values in memory
		term, b = g.term, g.next()
		if len(g.inFlight) == 0 && g.idle != nil {
			close(g.idle)
			g.idle = nil
		}
		g.mu.Unlock()
	}
}

// completed reports a finished entry to the pacer. If the pacer decides to wait for more writes,
// completed starts a timer that limits the wait. The caller holds g.mu.
func (g *Group) completed(b *batch) {
	now, latency := time.Now(), time.Duration(0)
	for _, p := range b.writes {
		latency += now.Sub(p.arrived)
	}
	g.pacer.observe(len(b.writes), latency, len(b.writes)+len(g.pending) > 1 || len(g.inFlight) > 1)
	if !g.pacer.expectWriters(len(g.pending), len(b.writes)) {
		return
	}
	if g.overdue != nil {
		g.overdue.Reset(maxWriterWait)
		return
	}
	g.overdue = time.AfterFunc(maxWriterWait, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.pacer.awaited = 0
		g.launch()
	})
}

// commit proposes one entry with the given writes. It returns a result for each write, or an error
// that applies to all of them.
func (g *Group) commit(term uint64, writes []*proposal) ([]command.Result, error) {
	size := 0
	for _, p := range writes {
		size += len(p.Encoded)
	}
	entry := logentry.NewEntry(size)
	for _, p := range writes {
		entry = logentry.AppendEncoded(entry, p.Encoded)
	}
	stamp, wall := g.cfg.Stamp()
	logentry.SetTime(entry, stamp, wall)
	logentry.SetTerm(entry, term)
	f := g.cfg.Apply(entry)
	results, err := outcome(f, len(writes))
	for i := range results {
		results[i].Entry, results[i].Term = f.Index(), term
	}
	return results, err
}

// deliver passes each write its result, or err if the entry failed, and wakes the callers.
func deliver(writes []*proposal, results []command.Result, err error) {
	for i, p := range writes {
		switch {
		case err != nil:
			p.err = err
		case errors.Is(results[i].Err, command.ErrNotLeader):
			p.err = command.ErrNotLeader // Raft appended the entry in a different term
		default:
			p.result = results[i]
		}
		close(p.done)
	}
}

// outcome waits for an entry to be applied and returns its results. It translates Raft's errors
// into command.ErrNotLeader or command.ErrOutcomeUnknown.
func outcome(f raft.ApplyFuture, commands int) ([]command.Result, error) {
	switch err := f.Error(); {
	case err == nil:
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return nil, command.ErrNotLeader // rejected before it reached the log
	default:
		// After ErrLeadershipLost, a shutdown or a failed append, the entry may still be in the
		// logs of a majority.
		return nil, command.ErrOutcomeUnknown.With("%v", err)
	}
	switch r := f.Response().(type) {
	case []command.Result:
		if len(r) == commands {
			return r, nil
		}
		return nil, command.ErrOutcomeUnknown.With("entry of %d commands has %d results", commands, len(r))
	case error:
		return nil, command.ErrOutcomeUnknown.With("committed, but this node failed to apply it: %v", r)
	default:
		return nil, command.ErrOutcomeUnknown.With("committed, but without a result")
	}
}

// Lead starts accepting writes for term, in which this node is the leader. It rejects any writes
// that are still queued.
func (g *Group) Lead(term uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.rejectQueued()
	g.term, g.locked, g.inDoubt, g.revoked = term, false, false, revokedSet{}
}

// NoteRejection records that Raft rejected an entry that was proposed without using the group. It
// affects FailedWithin.
func (g *Group) NoteRejection() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.failed = time.Now()
}

// FailedWithin reports whether an entry has failed to commit within the last d.
func (g *Group) FailedWithin(d time.Duration) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return !g.failed.IsZero() && time.Since(g.failed) < d
}

// End rejects all queued writes, and rejects new writes until the next call to Lead. Entries in
// flight are not affected.
func (g *Group) End() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.rejectQueued()
	g.term = 0
}

// Abandon fails the writes in flight with command.ErrOutcomeUnknown. It follows End if Raft is stuck, and cannot do that itself.
func (g *Group) Abandon() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, b := range g.inFlight {
		b.delivered.Do(func() { deliver(b.writes, nil, command.ErrOutcomeUnknown.With("the leader's disk is stalled")) })
	}
}

// RejectPending rejects all queued writes with command.ErrNotLeader.
func (g *Group) RejectPending() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.rejectQueued()
}

// rejectQueued rejects all queued writes with command.ErrNotLeader. The caller holds g.mu.
func (g *Group) rejectQueued() {
	for _, p := range g.pending {
		p.err = command.ErrNotLeader
		close(p.done)
	}
	g.pending, g.bytes, g.pacer.awaited = nil, 0, 0
}

// Lock makes the group reject new writes until Unlock, and proposes the queued writes without
// further delay. It returns a channel that is closed once no write is queued or in flight, or nil
// if that is already the case.
func (g *Group) Lock() (idle <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.locked = true
	g.launch()
	if len(g.inFlight) == 0 {
		return nil
	}
	if g.idle == nil {
		g.idle = make(chan struct{})
	}
	return g.idle
}

// Drain waits until the writes that have been admitted so far have finished.
func (g *Group) Drain(ctx context.Context) error {
	g.mu.Lock()
	admitted := slices.Clone(g.pending)
	for _, b := range g.inFlight {
		admitted = append(admitted, b.writes...)
	}
	g.mu.Unlock()
	for _, p := range admitted {
		if !deadline.Wait(ctx, p.done) {
			return errDropped
		}
	}
	return nil
}

// Unlock accepts writes again after Lock, provided that this node is still the leader.
func (g *Group) Unlock() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.locked = false
}

// Fence settles the outcome of the write with the given ID and term. If the write is queued or in
// flight, Fence waits for it to finish. Otherwise Fence ensures that the write is rejected if it
// arrives later. After Fence returns nil, the write is either among the entries that this node has
// applied, or it will never be applied.
//
// Fence returns command.ErrNotLeader if this node is not the leader in that term, or if any entry
// of the term has an unknown outcome. It returns command.ErrBusy if too many writes have been
// fenced in this term.
func (g *Group) Fence(ctx context.Context, term uint64, id command.ID) error {
	g.mu.Lock()
	if g.term != term || term == 0 || g.inDoubt {
		g.mu.Unlock()
		return command.ErrNotLeader
	}
	p := g.find(id)
	if p == nil && !g.revoked.add(id) {
		g.mu.Unlock()
		return command.ErrBusy.With("too many writes were fenced in this term")
	}
	g.mu.Unlock()
	if p == nil {
		return nil
	}
	select {
	case <-p.done:
		if errors.Is(p.err, command.ErrOutcomeUnknown) {
			return p.err
		}
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Has reports whether a write is pending or in flight.
func (g *Group) Has(id command.ID) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.find(id) != nil
}

// find returns the pending or in-flight write with the given ID, or nil. The caller holds g.mu.
func (g *Group) find(id command.ID) *proposal {
	for _, f := range g.inFlight {
		for _, p := range f.writes {
			if p.ID == id {
				return p
			}
		}
	}
	for _, p := range g.pending {
		if p.ID == id {
			return p
		}
	}
	return nil
}
