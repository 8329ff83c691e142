package fsm

import (
	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/logentry"
)

// observer reports entries to a callback after they have been applied. Only the goroutine that
// applies entries uses it.
type observer struct {
	observe func(index, term uint64, e *logentry.Entry, results []command.Result)
	pending []appliedEntry // entries of the current batch
}

// appliedEntry is an entry that has not been reported yet.
type appliedEntry struct {
	index, term uint64
	entry       *logentry.Entry
	results     []command.Result
}

// Observe registers fn to be called for each log entry that contains commands, in order, once the
// entry's changes are visible. fn receives the term in which the entry was committed, and one
// result per command. e and results are nil if the state already included the entry, for example
// after a state transfer, because this node then does not know the results.
//
// fn runs on the goroutine that applies entries, so it must be quick. It must not retain e. Observe
// must be called before the first entry is applied.
func (f *FSM) Observe(fn func(index, term uint64, e *logentry.Entry, results []command.Result)) {
	f.observe = fn
}

// Awaited registers a function that reports whether a caller on this node waits for the write with
// the given ID. The results of other writes omit the records that a transaction returns. If Awaited
// is not called, all results are complete. It must be called before the first entry is applied.
func (f *FSM) Awaited(waits func(id command.ID) bool) { f.records.awaited = waits }

// enqueue records an entry of the current batch, to be reported once the batch is visible.
func (o *observer) enqueue(l *raft.Log, e *logentry.Entry, results []command.Result) {
	if o.observe != nil && l.Type == raft.LogCommand {
		o.pending = append(o.pending, appliedEntry{l.Index, l.Term, e, results})
	}
}

// notify reports the pending entries.
func (o *observer) notify() {
	for _, s := range o.pending {
		o.observe(s.index, s.term, s.entry, s.results)
	}
	o.discard()
}

// discard drops the pending entries, either because they were reported or because the batch failed.
func (o *observer) discard() {
	clear(o.pending)
	o.pending = o.pending[:0]
}

// rejectAll sets the results of an entry that was proposed for another term.
func rejectAll(results []command.Result) {
	for i := range results {
		results[i].Err = command.ErrNotLeader
	}
}
