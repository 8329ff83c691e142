package groupcommit

import (
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// The queue of pending writes is full when it has reached either limit. A queue below the limits
// accepts a write of any size.
const (
	MaxQueuedBytes  = 128 << 20
	MaxQueuedWrites = 1 << 15
)

// sweepInterval is how often the queue is searched for expired writes.
const sweepInterval = 100 * time.Millisecond

// errDropped is the result of a write that left the queue before a log entry took it.
var errDropped = command.ErrBusy.With("the write timed out in the leader's queue, and nothing was written")

// enqueue adds a write to the queue, or returns command.ErrBusy. Called with mu held.
func (g *Group) enqueue(p *proposal) error {
	if g.bytes >= MaxQueuedBytes || len(g.pending) >= MaxQueuedWrites {
		return command.ErrBusy.With("the leader's queue is full (%d writes, %d MiB), and nothing was written", len(g.pending), g.bytes>>20)
	}
	g.pending = append(g.pending, p)
	g.bytes += len(p.Encoded)
	if !p.Expires.IsZero() && !g.sweeping {
		g.sweeping = true
		time.AfterFunc(sweepInterval, g.sweep)
	}
	return nil
}

// withdraw drops a write whose caller has given up, unless a log entry has taken it.
func (g *Group) withdraw(p *proposal) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if i := slices.Index(g.pending, p); i >= 0 {
		g.pending = slices.Delete(g.pending, i, i+1)
		g.drop(p)
	}
}

// sweep drops the writes that have expired, and runs again while any write is queued. One timer
// for the whole queue is cheaper than one for each write.
func (g *Group) sweep() {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	g.pending = slices.DeleteFunc(g.pending, func(p *proposal) bool {
		expired := !p.Expires.IsZero() && !now.Before(p.Expires)
		if expired {
			g.drop(p)
		}
		return expired
	})
	g.sweeping = len(g.pending) > 0
	if g.sweeping {
		time.AfterFunc(sweepInterval, g.sweep)
	}
}

// drop fails a write that was removed from the queue. Called with mu held.
func (g *Group) drop(p *proposal) {
	g.bytes -= len(p.Encoded)
	p.err = errDropped
	close(p.done)
}
