// Package pending determines the outcome of writes whose response was lost.
package pending

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// Tracker is what a node knows of the writes its callers wait for. Each has an id in
// its log entry, so the node finds out from its own state machine what became of
// a write whose answer was lost:
//
//   - an entry with the id was applied: the write happened, and its result is
//     known;
//   - an entry of a later term was applied, and none with the id before it: the
//     write never happens. Its entry would be carried out in the one term only
//     that it was meant for, and the log has no more of that;
//   - the leader it was meant for says that it is decided or kept out for good
//     (Group.Fence), and this node has applied what the leader had, without
//     finding it: it never happens either;
//   - a copy was put in place of entries that may have held it: nobody knows.
//
// Nothing of this is replicated, or kept over a restart: with the process go those
// who wait.
type Tracker struct {
	run   uint64
	seq   atomic.Uint64
	moved wake.Signal // when more is known

	mu     sync.Mutex
	writes map[uint64]*Write // guarded by mu; under way, by number
	index  uint64            // guarded by mu; of the last entry seen
	term   uint64            // guarded by mu; the highest of those entries
}

// Write is one write under way. All but id is guarded by pendingWrites.mu.
type Write struct {
	ID      command.ID
	Term    uint64 // of the leader it is meant for
	after   uint64 // its entry comes behind this one
	by      uint64 // when positive: if its entry is not among those up to here, there is none
	outcome Outcome
	result  command.Result
	doubted bool               // nobody waits for the leader's answer any more
	cancel  context.CancelFunc // ends the call that carries it or asks for it
}

// Outcome is what is known of a write.
type Outcome uint8

const (
	Open    Outcome = iota // nothing yet
	Done                   // it happened
	Lost                   // it will never happen
	Unknown                // nothing, for ever
)

func NewTracker() *Tracker {
	return &Tracker{run: rand.Uint64(), writes: map[uint64]*Write{}}
}

// Begin gives out the next id.
func (o *Tracker) Begin() *Write {
	return &Write{ID: command.ID{Run: o.run, Seq: o.seq.Add(1)}}
}

// Send notes that a write is about to be handed to the leader of a term, by a
// call that cancel ends, while the state holds the entries up to applied. It is
// false when that term has passed: then the write must not be handed over.
func (o *Tracker) Send(w *Write, term, applied uint64, cancel context.CancelFunc) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if term < o.term {
		return false
	}
	*w = Write{ID: w.ID, Term: term, after: applied, cancel: cancel}
	o.writes[w.ID.Seq] = w
	return true
}

// End forgets a write.
func (o *Tracker) End(w *Write) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.writes, w.ID.Seq)
}

// Outcome says what is known of a write whose outcome is in doubt.
func (o *Tracker) Outcome(w *Write) (Outcome, command.Result) {
	o.mu.Lock()
	defer o.mu.Unlock()
	w.doubted = true
	if w.outcome == Open && w.by > 0 && max(o.index, w.after) >= w.by {
		w.outcome = Lost
	}
	return w.outcome, w.result
}

// AskingLeader notes the call that asks for a write in doubt. It ends when something is
// known.
func (o *Tracker) AskingLeader(w *Write, cancel context.CancelFunc) {
	o.mu.Lock()
	defer o.mu.Unlock()
	w.cancel = cancel
	if w.outcome != Open {
		cancel()
	}
}

// DecidedBy notes that a write's entry is among those up to index, if there is one.
func (o *Tracker) DecidedBy(w *Write, index uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	w.by = index
}

// AnyWaiting reports whether any write is under way.
func (o *Tracker) AnyWaiting() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.writes) > 0
}

// Has reports whether a write is one of this node's that is under way.
func (o *Tracker) Has(id command.ID) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return id.Run == o.run && o.writes[id.Seq] != nil
}

// LastIndex is the index of the last entry that was seen.
func (o *Tracker) LastIndex() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.index
}

// Observe is told of every entry of commands that is applied; see fsm.Observe.
func (o *Tracker) Observe(index, term uint64, e *command.Entry, results []command.Result) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case e == nil:
		o.hide(index)
	case e.Term == 0 || e.Term == term:
		for k, id := range e.IDs {
			if id.Run != o.run {
				continue
			}
			if w := o.writes[id.Seq]; w != nil && w.outcome == Open {
				o.decide(w, Done)
				w.result = results[k]
			}
		}
	}
	if term > o.term {
		o.term = term
		for _, w := range o.writes {
			if w.Term < term {
				w.doubted = true // its leader is gone, and may never answer
				o.decide(w, Lost)
			}
		}
	}
	o.index = max(o.index, index)
	o.moved.Notify()
}

// decide sets what is known of a write, unless that is known already.
func (o *Tracker) decide(w *Write, f Outcome) {
	if w.outcome == Open {
		w.outcome = f
	}
	if w.doubted && w.cancel != nil {
		w.cancel()
	}
}

// Jumped notes that the state came to hold the entries up to index without having
// applied each.
func (o *Tracker) Jumped(index uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.hide(index)
	o.moved.Notify()
}

func (o *Tracker) hide(index uint64) {
	for _, w := range o.writes {
		if w.after < index {
			o.decide(w, Unknown)
		}
	}
}

// Changed returns a channel that is closed when more is known about any write.
func (o *Tracker) Changed() <-chan struct{} { return o.moved.Wait() }
