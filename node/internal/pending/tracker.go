// Package pending determines the outcome of writes whose response was lost.
package pending

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/logentry"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// Tracker tracks the writes that a node's callers are waiting for. Each write has an ID in its log
// entry, so the node can learn the outcome from its own state machine if the response is lost.
// There are four cases:
//
//   - An entry with the ID is applied. The write has happened, and its result is known.
//   - An entry of a later term is applied, and no earlier entry had the ID. The write will never
//     happen, because its entry takes effect only in the term that it was sent for, and the log has
//     no more entries of that term.
//   - The leader confirms that the write is either applied or fenced off (see
//     groupcommit.Group.Fence), and this node reaches the leader's applied index without finding
//     the ID. The write will never happen.
//   - A state transfer replaces entries that may have included the write. The outcome is unknown.
//
// A Tracker is neither replicated nor persisted, because the waiting callers do not survive a
// restart.
type Tracker struct {
	run   uint64
	seq   atomic.Uint64
	moved wake.Signal // see Changed

	mu     sync.Mutex
	writes map[uint64]*Write // guarded by mu; writes in flight, by sequence number
	index  uint64            // guarded by mu; index of the last observed entry
	term   uint64            // guarded by mu; highest term of any observed entry
}

// Write is one write in flight. All fields except ID are guarded by Tracker.mu.
type Write struct {
	ID      command.ID
	Term    uint64 // term of the leader that it was sent to
	after   uint64 // its entry has a higher index than this
	by      uint64 // if positive, its entry is at or below this index or does not exist
	outcome Outcome
	result  command.Result
	doubted bool               // the leader's response is no longer expected
	cancel  context.CancelFunc // cancels the call that sends the write or asks for its outcome
}

// Outcome is the state of a Write.
type Outcome uint8

const (
	Open    Outcome = iota // not known yet
	Done                   // the write was applied
	Lost                   // the write will never be applied
	Unknown                // the outcome can never be determined
)

// NewTracker returns a Tracker whose IDs have a random prefix, which sets them apart from the IDs of
// other nodes and of earlier runs of this one.
func NewTracker() *Tracker {
	return &Tracker{run: rand.Uint64(), writes: map[uint64]*Write{}}
}

// Begin returns a Write with a new ID.
func (tr *Tracker) Begin() *Write {
	return &Write{ID: command.ID{Run: tr.run, Seq: tr.seq.Add(1)}}
}

// Send starts tracking a write that is about to be sent to the leader of term. applied is this
// node's applied index. cancel, which may be nil, cancels the call that sends the write. Send
// returns false if a later term has been observed, in which case the write must not be sent.
func (tr *Tracker) Send(w *Write, term, applied uint64, cancel context.CancelFunc) bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if term < tr.term {
		return false
	}
	*w = Write{ID: w.ID, Term: term, after: applied, cancel: cancel}
	tr.writes[w.ID.Seq] = w
	return true
}

// End stops tracking a write.
func (tr *Tracker) End(w *Write) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	delete(tr.writes, w.ID.Seq)
}

// Outcome returns the outcome of a write whose response was lost, and its result if the outcome is
// Done.
func (tr *Tracker) Outcome(w *Write) (Outcome, command.Result) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	w.doubted = true
	if w.outcome == Open && w.by > 0 && max(tr.index, w.after) >= w.by {
		w.outcome = Lost
	}
	return w.outcome, w.result
}

// AskingLeader registers the cancel function of a call that asks the leader about w. The call is
// canceled as soon as the outcome is no longer Open.
func (tr *Tracker) AskingLeader(w *Write, cancel context.CancelFunc) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	w.cancel = cancel
	if w.outcome != Open {
		cancel()
	}
}

// DecidedBy records that the write's entry, if there is one, is at or below index.
func (tr *Tracker) DecidedBy(w *Write, index uint64) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	w.by = index
}

// Has reports whether id belongs to a write that this Tracker has in flight.
func (tr *Tracker) Has(id command.ID) bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return id.Run == tr.run && tr.writes[id.Seq] != nil
}

// LastIndex returns the index of the last observed entry.
func (tr *Tracker) LastIndex() uint64 {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return tr.index
}

// Observe must be called for every applied entry that holds commands. e is nil if the state already
// contained the entry. See fsm.FSM.Observe.
func (tr *Tracker) Observe(index, term uint64, e *logentry.Entry, results []command.Result) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	switch {
	case e == nil:
		tr.hide(index)
	case e.Term == 0 || e.Term == term:
		for k, id := range e.IDs {
			if id.Run != tr.run {
				continue
			}
			if w := tr.writes[id.Seq]; w != nil && w.outcome == Open {
				tr.decide(w, Done)
				w.result = results[k]
			}
		}
	}
	if term > tr.term {
		tr.term = term
		for _, w := range tr.writes {
			if w.Term < term {
				w.doubted = true // its leader was replaced, and may never respond
				tr.decide(w, Lost)
			}
		}
	}
	tr.index = max(tr.index, index)
	tr.moved.Notify()
}

// decide sets the outcome of a write if it is still Open. If the write's response is no longer
// expected, decide also cancels its call.
func (tr *Tracker) decide(w *Write, f Outcome) {
	if w.outcome == Open {
		w.outcome = f
	}
	if w.doubted && w.cancel != nil {
		w.cancel()
	}
}

// Jumped must be called when a state transfer has advanced the state to index without applying each
// entry.
func (tr *Tracker) Jumped(index uint64) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.hide(index)
	tr.moved.Notify()
}

func (tr *Tracker) hide(index uint64) {
	for _, w := range tr.writes {
		if w.after < index {
			tr.decide(w, Unknown)
		}
	}
}

// Changed returns a channel that is closed when the outcome of any write may have changed.
func (tr *Tracker) Changed() <-chan struct{} { return tr.moved.Wait() }
