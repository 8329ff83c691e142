package node

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// pendingWrites is what a node knows of the writes its callers wait for. Each has an id in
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
type pendingWrites struct {
	run   uint64
	seq   atomic.Uint64
	moved wake.Signal // when more is known

	mu     sync.Mutex
	writes map[uint64]*pendingWrite // guarded by mu; under way, by number
	index  uint64                   // guarded by mu; of the last entry seen
	term   uint64                   // guarded by mu; the highest of those entries
}

// pendingWrite is one write under way. All but id is guarded by pendingWrites.mu.
type pendingWrite struct {
	id      command.ID
	term    uint64 // of the leader it is meant for
	after   uint64 // its entry comes behind this one
	by      uint64 // when positive: if its entry is not among those up to here, there is none
	outcome writeOutcome
	result  command.Result
	doubted bool               // nobody waits for the leader's answer any more
	cancel  context.CancelFunc // ends the call that carries it or asks for it
}

// writeOutcome is what is known of a write.
type writeOutcome uint8

const (
	outcomeOpen   writeOutcome = iota // nothing yet
	outcomeDone                       // it happened
	outcomeLost                       // it will never happen
	outcomeHidden                     // nothing, for ever
)

func newPendingWrites() *pendingWrites {
	return &pendingWrites{run: rand.Uint64(), writes: map[uint64]*pendingWrite{}}
}

// begin gives out the next id.
func (o *pendingWrites) begin() *pendingWrite {
	return &pendingWrite{id: command.ID{Run: o.run, Seq: o.seq.Add(1)}}
}

// sentIn notes that a write is about to be handed to the leader of a term, by a
// call that cancel ends, while the state holds the entries up to applied. It is
// false when that term has passed: then the write must not be handed over.
func (o *pendingWrites) sentIn(w *pendingWrite, term, applied uint64, cancel context.CancelFunc) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if term < o.term {
		return false
	}
	*w = pendingWrite{id: w.id, term: term, after: applied, cancel: cancel}
	o.writes[w.id.Seq] = w
	return true
}

// end forgets a write.
func (o *pendingWrites) end(w *pendingWrite) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.writes, w.id.Seq)
}

// outcome says what is known of a write whose outcome is in doubt.
func (o *pendingWrites) outcome(w *pendingWrite) (writeOutcome, command.Result) {
	o.mu.Lock()
	defer o.mu.Unlock()
	w.doubted = true
	if w.outcome == outcomeOpen && w.by > 0 && max(o.index, w.after) >= w.by {
		w.outcome = outcomeLost
	}
	return w.outcome, w.result
}

// askingLeader notes the call that asks for a write in doubt. It ends when something is
// known.
func (o *pendingWrites) askingLeader(w *pendingWrite, cancel context.CancelFunc) {
	o.mu.Lock()
	defer o.mu.Unlock()
	w.cancel = cancel
	if w.outcome != outcomeOpen {
		cancel()
	}
}

// decidedBy notes that a write's entry is among those up to index, if there is one.
func (o *pendingWrites) decidedBy(w *pendingWrite, index uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	w.by = index
}

// anyWaiting reports whether any write is under way.
func (o *pendingWrites) anyWaiting() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.writes) > 0
}

// has reports whether a write is one of this node's that is under way.
func (o *pendingWrites) has(id command.ID) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return id.Run == o.run && o.writes[id.Seq] != nil
}

// seen is the index of the last entry that was seen.
func (o *pendingWrites) seen() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.index
}

// observe is told of every entry of commands that is applied; see fsm.Observe.
func (o *pendingWrites) observe(index, term uint64, e *command.Entry, results []command.Result) {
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
			if w := o.writes[id.Seq]; w != nil && w.outcome == outcomeOpen {
				o.decide(w, outcomeDone)
				w.result = results[k]
			}
		}
	}
	if term > o.term {
		o.term = term
		for _, w := range o.writes {
			if w.term < term {
				w.doubted = true // its leader is gone, and may never answer
				o.decide(w, outcomeLost)
			}
		}
	}
	o.index = max(o.index, index)
	o.moved.Notify()
}

// decide sets what is known of a write, unless that is known already.
func (o *pendingWrites) decide(w *pendingWrite, f writeOutcome) {
	if w.outcome == outcomeOpen {
		w.outcome = f
	}
	if w.doubted && w.cancel != nil {
		w.cancel()
	}
}

// jumped notes that the state came to hold the entries up to index without having
// applied each.
func (o *pendingWrites) jumped(index uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.hide(index)
	o.moved.Notify()
}

func (o *pendingWrites) hide(index uint64) {
	for _, w := range o.writes {
		if w.after < index {
			o.decide(w, outcomeHidden)
		}
	}
}
