package groupcommit

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/deadline"
)

// Config is what a group works with.
type Config struct {
	// Apply gives an entry to Raft.
	Apply func(entry []byte) raft.ApplyFuture
	// Stamp is the cluster time and the wall time that an entry carries.
	Stamp func() (command.Stamp, time.Time)
	// Admit says why a write must not be proposed now. It is asked with the group locked, and again
	// for a write that has waited behind a full entry, which may have taken its space. Nil admits all.
	Admit func(w Write) error
	// MaxInFlight bounds the entries on their way.
	MaxInFlight int
}

// New returns a group that lets nothing in until Lead.
func New(cfg Config) *Group { return &Group{cfg: cfg} }

// Group is group commit: writes that arrive while entries are on their way
// share the next entry, so that the cost of a log append, a disk sync and a
// round trip is paid once for many of them. An idle group sends a write at
// once; when the next entry leaves while others are on their way, or right after them,
// the pacer says.
//
// Each write keeps its own command, its own revision and its own result: only
// the log entry is shared.
//
// A write is meant for one term and goes into entries of that term only. The
// entry says so too: Raft may have lost its leadership, and won another, before
// it takes the entry in.
type Group struct {
	cfg Config

	mu       sync.Mutex
	term     uint64        // guarded by mu; in which this node leads and writes are let in, or 0
	held     bool          // guarded by mu; nothing is let in for now
	doubt    bool          // guarded by mu; an entry of this term failed, and may be in the log
	failed   time.Time     // guarded by mu; when an entry last came to an end without being committed
	pending  []*proposal   // guarded by mu; in order of arrival
	bytes    int           // guarded by mu; of what is pending
	backlog  bool          // guarded by mu; the last entry has left writes pending
	inFlight []*batch      // guarded by mu; the entries in flight, one for each driver
	pacer    pacer         // guarded by mu
	overdue  *time.Timer   // guarded by mu; ends the wait for writers that the pacer expects
	idle     chan struct{} // guarded by mu; closed when nothing is in flight
	sweeping bool          // guarded by mu; a call of sweep is scheduled
	revoked  revokedSet    // guarded by mu; the writes that must not be let in in this term
}

// Write is a command on its way into the log.
type Write struct {
	Term    uint64 // that it is meant for; 0: whichever it is
	ID      command.ID
	Encoded []byte          // with its id
	Grows   bool            // it may add to the data
	Adds    bool            // it may take space on the disk
	Deletes bool            // it may delete keys
	Ends    string          // the session that it ends, "" for none
	Once    string          // its idempotency key, "" for none
	Trees   command.Command // what of it reads or deletes whole trees
	// Expires is when the write is dropped if it is still queued. Zero leaves that to the context.
	Expires time.Time
}

// proposal is one write in the group.
type proposal struct {
	Write
	arrived time.Time
	done    chan struct{}
	result  command.Result // written before done is closed
	err     error
}

// batch is an entry on its way through Raft.
type batch struct {
	writes []*proposal
}

// maxGroup bounds how many commands share an entry, so that results stay a
// small allocation and one slow command does not hold up thousands.
const maxGroup = 1024

// Submit puts a write into the next entry and waits for its result. A write that returns a
// result is on a majority's disks and applied on this node.
//
// After command.ErrOutcomeUnknown the write may have been committed. After any other error it has
// not happened and never will: command.ErrNotLeader, an error of Config.Admit, or command.ErrBusy,
// which means that the queue is full or that ctx ended while the write was still queued.
func (g *Group) Submit(ctx context.Context, w Write) (command.Result, error) {
	if ctx.Err() != nil {
		return command.Result{}, errDropped
	}
	p := &proposal{Write: w, arrived: time.Now(), done: make(chan struct{})}
	g.mu.Lock()
	err := g.refuses(w)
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

// refuses says why a write is not let in. Called with mu held.
func (g *Group) refuses(w Write) error {
	if g.term == 0 || g.held || w.Term != 0 && w.Term != g.term {
		return command.ErrNotLeader
	}
	if g.revoked.has(w.ID) {
		return command.ErrNotLeader
	}
	if g.cfg.Admit == nil {
		return nil
	}
	return g.cfg.Admit(w)
}

// launch sends the next entry off if it is to leave now. Called with mu held.
func (g *Group) launch() {
	if b := g.next(); b != nil {
		go g.run(g.term, b)
	}
}

// ready reports whether the next entry is to leave now with what is pending. Called with
// mu held.
func (g *Group) ready() bool {
	switch waiting, inFlight := len(g.pending), 0; {
	case waiting == 0 || len(g.inFlight) >= g.cfg.MaxInFlight:
		return false
	case waiting >= maxGroup || g.bytes >= command.MaxEntry || g.held:
		return true
	default:
		for _, b := range g.inFlight {
			inFlight += len(b.writes)
		}
		return g.pacer.ready(waiting, inFlight)
	}
}

// next removes the next entry's worth of proposals, which are in flight then, or
// returns nil when there is none or it is not to leave yet. It holds at least one
// proposal, however large. Called with mu held.
func (g *Group) next() *batch {
	if !g.ready() {
		return nil
	}
	writes, taken, size := g.pending[:0], 0, 0
	for _, p := range g.pending {
		if len(writes) == maxGroup || len(writes) > 0 && size+len(p.Encoded) > command.MaxEntry {
			break
		}
		taken++
		g.bytes -= len(p.Encoded)
		if g.backlog && g.cfg.Admit != nil {
			if p.err = g.cfg.Admit(p.Write); p.err != nil {
				close(p.done)
				continue
			}
		}
		writes, size = append(writes, p), size+len(p.Encoded)
	}
	clear(g.pending[len(writes):taken])
	g.pending = g.pending[taken:]
	if g.backlog = len(g.pending) > 0; !g.backlog {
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

// run carries entries through Raft, one after the other, until none is to leave.
func (g *Group) run(term uint64, b *batch) {
	for b != nil {
		results, err := g.commit(term, b.writes)
		g.mu.Lock()
		g.completed(b) // before its writers can be back
		g.mu.Unlock()
		answer(b.writes, results, err)
		g.mu.Lock()
		if term == g.term && errors.Is(err, command.ErrOutcomeUnknown) {
			g.doubt = true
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

// completed tells the pacer of an entry that has arrived, and bounds the wait that may follow.
// Called with mu held.
func (g *Group) completed(b *batch) {
	now, latency := time.Now(), time.Duration(0)
	for _, p := range b.writes {
		latency += now.Sub(p.arrived)
	}
	g.pacer.observe(len(b.writes), latency, len(b.writes)+len(g.pending) > 1 || len(g.inFlight) > 1)
	if !g.pacer.awaits(len(g.pending), len(b.writes)) {
		return
	}
	if g.overdue != nil {
		g.overdue.Reset(longestWait)
		return
	}
	g.overdue = time.AfterFunc(longestWait, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.pacer.awaited = 0
		g.launch()
	})
}

// commit proposes one entry and returns what became of each write, or of all.
func (g *Group) commit(term uint64, writes []*proposal) ([]command.Result, error) {
	size := 0
	for _, p := range writes {
		size += len(p.Encoded)
	}
	entry := command.NewEntry(size)
	for _, p := range writes {
		entry = command.AppendEncoded(entry, p.Encoded)
	}
	stamp, wall := g.cfg.Stamp()
	command.SetTime(entry, stamp, wall)
	command.SetTerm(entry, term)
	f := g.cfg.Apply(entry)
	results, err := outcome(f, len(writes))
	for i := range results {
		results[i].Entry, results[i].Term = f.Index(), term
	}
	return results, err
}

// answer hands out the results of an entry, or its error.
func answer(writes []*proposal, results []command.Result, err error) {
	for i, p := range writes {
		switch {
		case err != nil:
			p.err = err
		case errors.Is(results[i].Err, command.ErrNotLeader):
			p.err = command.ErrNotLeader // the entry came into the log in another term
		default:
			p.result = results[i]
		}
		close(p.done)
	}
}

// outcome waits for an entry and says what became of it.
func outcome(f raft.ApplyFuture, commands int) ([]command.Result, error) {
	switch err := f.Error(); {
	case err == nil:
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return nil, command.ErrNotLeader // refused before it reached the log
	default:
		// ErrLeadershipLost, a shutdown or a failed append: the entry may be in
		// the log of a majority all the same.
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

// Lead lets writes in that are meant for a term in which this node leads.
func (g *Group) Lead(term uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.refuseAll()
	g.term, g.held, g.doubt, g.revoked = term, false, false, revokedSet{}
}

// NoteRefusal notes that Raft did not take an entry that went around the group.
func (g *Group) NoteRefusal() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.failed = time.Now()
}

// FailedWithin reports whether an entry was not committed in the last moments.
func (g *Group) FailedWithin(d time.Duration) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return !g.failed.IsZero() && time.Since(g.failed) < d
}

// End keeps writes out until this node leads again. What no entry has taken yet
// has not happened.
func (g *Group) End() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.refuseAll()
	g.term = 0
}

// RefusePending refuses what no entry has taken yet.
func (g *Group) RefusePending() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.refuseAll()
}

// refuseAll refuses what is pending. Called with mu held.
func (g *Group) refuseAll() {
	for _, p := range g.pending {
		p.err = command.ErrNotLeader
		close(p.done)
	}
	g.pending, g.bytes, g.pacer.awaited = nil, 0, 0
}

// Lock keeps writes out. What it returns is closed once nothing is pending or in flight, and
// nil when nothing is.
func (g *Group) Lock() (idle <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.held = true
	g.launch()
	if len(g.inFlight) == 0 {
		return nil
	}
	if g.idle == nil {
		g.idle = make(chan struct{})
	}
	return g.idle
}

// Unlock lets writes in again after Lock, if this node still leads.
func (g *Group) Unlock() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.held = false
}

// Fence returns when a write that was meant for a term is decided, or will never
// be let in: from now on it is kept out if it has not arrived. So whoever has
// applied what this node has applied when Fence returns has the write's entry, or
// there is none.
//
// Errors: command.ErrNotLeader, this node does not lead in that term, or an entry
// of it is in doubt here too; command.ErrBusy, no more writes can be kept out in this term.
func (g *Group) Fence(ctx context.Context, term uint64, id command.ID) error {
	g.mu.Lock()
	if g.term != term || term == 0 || g.doubt {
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

// find returns the proposal with an id that is pending or in flight. Called with
// mu held.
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
