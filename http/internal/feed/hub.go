// Package feed produces the server-sent events of change streams, which are called feeds here.
//
// A feed is a position in history that advances at the client's pace, so nothing is buffered for a
// slow client. A feed near the newest change gets encoded events from the [Hub]. A feed that is
// further behind reads from the store with [Scan].
//
// A client can resume at any node with the ID of its last event. The IDs have these forms:
//
//	N.k      change k of revision N
//	N        all of revision N; sent after its last change, with heartbeats and with the sync event
//	N@KEY    the entry for KEY in the initial listing at revision N
package feed

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"math"
	"sort"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/splice"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

const (
	// ChunkSize is the number of bytes that a feed buffers before it sends them.
	ChunkSize = 64 << 10
	// HubBytes limits the total size of the recent events that the hub keeps.
	HubBytes = 8 << 20
	// hubStep is the approximate number of event bytes that the hub encodes in one read.
	hubStep = 1 << 20
	// hubMaxJump is the number of new revisions above which the hub starts over. It is far below the
	// jump at a promotion. The ring must not span that jump, because only a read from the store tells
	// a feed that its position is among the lost revisions.
	hubMaxJump = 1 << 30
	// hubWait bounds one wait for a change. It is short, because only a read tells the hub that the
	// node has replaced its history.
	hubWait = time.Second
	// hubPause is the approximate CPU cost of waking one feed. After each round, the hub pauses
	// this long for every feed that it woke, so that the changes arriving in the meantime are sent
	// together. hubMaxPause limits the pause, and thus the added latency.
	hubPause    = 40 * time.Microsecond
	hubMaxPause = 4 * time.Millisecond
	// hubRetry is how long the hub waits after a failure.
	hubRetry = 200 * time.Millisecond
)

// Hub reads new changes once on behalf of all feeds of a server. It encodes each change that
// any feed needs, and keeps the most recent events. Its goroutine starts with the first feed and
// stops when the last feed leaves.
type Hub struct {
	store    Reader
	stopping context.Context

	mu    sync.Mutex
	stop  context.CancelFunc // stops the goroutine; nil while it is not running
	feeds feedSet
	// newcomers holds the feeds that may have joined after the hub's current read began.
	newcomers feedSet
	// prefixes holds the feeds of each prefix. wanted caches the set of these prefixes, and is
	// nil when it must be rebuilt.
	prefixes map[string]feedSet
	wanted   *prefixSet
	joins    uint64
	history  uint64 // the command.ReadInfo.History to which the positions below belong
	// ring holds the encoded events that any feed needs, oldest first. It covers the changes after
	// the position start, up to and including the position end.
	ring       []event
	bytes      int
	start, end command.Position
}

type feedSet map[*Cursor]struct{}

// Reader reads the state of a node.
type Reader = command.ViewReader

// Cursor is the part of a feed's state that this package needs.
type Cursor struct {
	// FullPrefix is the feed's prefix, preceded by the token's root.
	FullPrefix string
	// Compact is set if changes are sent as items of package compact instead of JSON.
	Compact bool
	// Progress is set if the client has asked for sync and heartbeat events.
	Progress bool
	// History is the command.ReadInfo.History to which Pos belongs.
	History uint64
	// Pos is the position up to which all changes have been sent. While the feed is waiting (see
	// Hub.Collect), the hub advances Pos, and only Hub.Position may read it.
	Pos command.Position
	// Values holds the large values of the events that the feed is about to send.
	Values splice.List
	// Unfinished is the revision of which the client has changes but not the end, or 0. The hub reads it while the feed is waiting.
	Unfinished uint64

	// The remaining fields belong to the hub and are guarded by its lock.

	joined  uint64           // number of feeds that joined before this one
	since   command.Position // the hub has this feed's events after this position
	broken  error            // set when the hub has failed
	waiting bool
	wake    chan struct{} // capacity 1; set once by Hub.Join
}

// Ready returns a channel that signals that the feed may have something to send. The feed must have joined.
func (f *Cursor) Ready() <-chan struct{} { return f.wake }

// NewHub returns a Hub that reads from store until stopping is canceled.
func NewHub(stopping context.Context, store Reader) *Hub {
	return &Hub{store: store, stopping: stopping, feeds: feedSet{}, newcomers: feedSet{}, prefixes: map[string]feedSet{}}
}

// Join registers a feed. If the hub is not running, it starts at the given revision, which this
// node must have applied.
func (h *Hub) Join(f *Cursor, applied uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.stop != nil && f.History > h.history {
		h.stop() // its events were replaced, and the feeds that it still has are ending
		h.stop = nil
		h.wakeWaiting(h.feeds)
	}
	if h.stop == nil {
		h.history = f.History
		h.reset(command.EndOf(applied))
		var ctx context.Context
		ctx, h.stop = context.WithCancel(h.stopping)
		go h.follow(ctx)
	}
	h.admit(f)
	h.feeds[f], f.wake = struct{}{}, make(chan struct{}, 1)
	if h.prefixes[f.FullPrefix] == nil {
		h.prefixes[f.FullPrefix], h.wanted = feedSet{}, nil
	}
	h.prefixes[f.FullPrefix][f] = struct{}{}
}

// Rejoin makes a feed read from the store the changes that the hub has seen so far. On an edge, the
// hub has skipped those that were outside the subset at the time.
func (h *Hub) Rejoin(f *Cursor) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.admit(f)
}

// admit makes the hub collect the feed's events from its next read on.
func (h *Hub) admit(f *Cursor) {
	f.joined, f.since, h.newcomers[f] = h.joins, h.end, struct{}{}
	h.joins++
}

// Leave removes a feed that has joined.
func (h *Hub) Leave(f *Cursor) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.endWait(f)
	delete(h.feeds, f)
	delete(h.newcomers, f)
	delete(h.prefixes[f.FullPrefix], f)
	if len(h.prefixes[f.FullPrefix]) == 0 {
		delete(h.prefixes, f.FullPrefix)
		h.wanted = nil
	}
	if len(h.feeds) == 0 {
		h.stop()
		h.stop = nil
		h.reset(command.Position{})
	}
}

// Stats describes the resources that a Hub holds.
type Stats struct {
	Running         bool
	Feeds, Prefixes int
	Events, Bytes   int // of the ring
}

// Stats returns the resources that the hub holds now.
func (h *Hub) Stats() Stats {
	h.mu.Lock()
	defer h.mu.Unlock()
	return Stats{Running: h.stop != nil, Feeds: len(h.feeds), Prefixes: len(h.prefixes), Events: len(h.ring), Bytes: h.bytes}
}

// reset empties the ring, and makes the hub continue after the given position.
func (h *Hub) reset(end command.Position) {
	h.ring, h.bytes, h.start, h.end = nil, 0, end, end
}

// Position returns the feed's position: everything up to it was sent.
func (h *Hub) Position(f *Cursor) command.Position {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.advance(f)
	return f.Pos
}

// advance moves a waiting feed past the changes that have not woken it. Doing that on demand keeps the
// cost of a change independent of the number of feeds for other keys.
func (h *Hub) advance(f *Cursor) {
	if f.waiting && f.Pos.Before(h.end) {
		f.Pos = h.end
	}
}

func (h *Hub) endWait(f *Cursor) {
	h.advance(f)
	f.waiting = false
}

// Collect appends about ChunkSize bytes of the feed's next events to b. If there are none, it marks
// the feed as waiting. The result covered is false if the hub's ring of recent events does not
// include the feed's position.
//
// The hub reads without a guard. Collect therefore omits the keys that mayRead rejects, and removes
// the token's root from the others.
func (h *Hub) Collect(f *Cursor, b []byte, root string, mayRead func(key string) bool) (out []byte, covered bool, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.endWait(f)
	if f.broken != nil || f.Pos.Before(h.start) || f.Pos.Before(f.since) {
		return b, false, f.broken
	}
	events := h.after(f.Pos)
	for i := range events {
		e := &events[i]
		if b = f.AppendEnd(b, e.at); len(b) >= ChunkSize {
			return b, true, nil
		}
		if strings.HasPrefix(e.key, f.FullPrefix) && e.key != root && mayRead(e.key) {
			if e.wire == nil {
				return b, len(b) > 0, nil // the feed reads it from the store, and shares its values
			}
			if b, err = e.appendFor(b, root, f.Compact); err != nil {
				return b, true, err
			}
			f.Unfinished = e.at.Revision
		}
		f.Pos = e.at
	}
	if f.Pos.Before(h.end) {
		f.Pos = h.end
	}
	b = f.AppendEnd(b, f.Pos)
	f.waiting = len(b) == 0
	return b, true, nil
}

// after returns the events in the ring that come after p.
func (h *Hub) after(p command.Position) []event {
	return h.ring[sort.Search(len(h.ring), func(i int) bool { return p.Before(h.ring[i].at) }):]
}

// follow is the hub's goroutine.
func (h *Hub) follow(ctx context.Context) {
	for ctx.Err() == nil {
		woken, err := h.takeChanges(ctx)
		var pause time.Duration
		switch {
		case ctx.Err() != nil, errors.Is(err, command.ErrRevisionNotReached):
		case err != nil:
			h.fail(ctx, err)
			pause = hubRetry
		default:
			pause = min(time.Duration(woken)*hubPause, hubMaxPause)
		}
		// The system's timers are no finer than a millisecond.
		if pause >= time.Millisecond {
			retry.Sleep(ctx, pause)
		}
	}
}

// fail ends all feeds with err. Their clients reconnect, and get an error response if the problem
// persists.
func (h *Hub) fail(ctx context.Context, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if ctx.Err() != nil {
		return // the feeds may belong to a new hub goroutine
	}
	for f := range h.feeds {
		f.broken = err
		h.wakeUp(f)
	}
}

// wakeUp wakes a feed. The hub's lock must be held.
func (h *Hub) wakeUp(f *Cursor) {
	h.endWait(f)
	wake.TrySend(f.wake, struct{}{})
}

// wakeWaiting wakes those of the feeds that are waiting, and returns their number.
func (h *Hub) wakeWaiting(feeds feedSet) (woken int) {
	for f := range feeds {
		if f.waiting {
			h.wakeUp(f)
			woken++
		}
	}
	return woken
}

// takeChanges waits for new changes, adds their events to the ring, and returns the number of feeds
// that it woke.
func (h *Hub) takeChanges(ctx context.Context) (woken int, err error) {
	h.mu.Lock()
	end, history := h.end, h.history
	h.mu.Unlock()

	o := command.ReadOptions{Mode: command.ReadStale, Held: true}
	if end.IsEnd() {
		o.MinRevision, o.Wait, o.MayCome = end.Revision+1, hubWait, true
	}
	var (
		events  []event
		reached command.Position
		wanted  *prefixSet
		joins   uint64
		lost    bool // the changes after end are compacted, not yet received, or beyond a jump
	)
	info, err := h.store.Read(ctx, o, func(v command.View) (err error) {
		wanted, joins = h.wantedPrefixes()
		if events, lost = nil, v.Revision() > end.Revision+hubMaxJump; lost {
			reached = command.EndOf(v.Revision())
			return nil
		}

		size, wire := 0, make([]byte, 0, 1<<10)
		reached, err = Scan(v, "", end, math.MaxUint64, time.Now(), func(ch *command.Change) (more bool, err error) {
			if size >= hubStep {
				return false, nil
			}
			if !wanted.has(ch.Record.Key) {
				return true, nil
			}
			c, err := DescribeChange(v, ch)
			e := event{at: ch.At, key: strings.Clone(ch.Record.Key)}
			if len(c.Record.Value) < splice.MinSize && (c.Prev == nil || len(c.Prev.Value) < splice.MinSize) {
				wire = AppendChange(wire[:0], ch.At, &c, true, nil)
				e.wire = bytes.Clone(wire)
			}
			events = append(events, e)
			size += len(e.key) + len(e.wire)
			return true, err
		})
		if lost = errors.Is(err, command.ErrCompacted) || errors.Is(err, command.ErrHistoryAway); lost {
			reached = command.EndOf(v.Revision())
			return nil
		}
		return err
	})
	if info.History > history {
		return 0, command.ErrDiverged // the feeds end, and the next one starts a new hub goroutine
	} else if err != nil {
		return 0, err
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	if ctx.Err() != nil {
		return 0, nil // a new hub goroutine may already be running
	}

	// Feeds are woken before the hub's end moves, so that they do not advance past the new changes.
	for f := range h.newcomers {
		if f.joined < joins {
			delete(h.newcomers, f)
		} else {
			f.since = reached // it joined after this read began, so its prefix was not included
		}
	}
	woken = h.wakeWaiting(h.newcomers)
	if lost {
		woken += h.wakeWaiting(h.feeds)
		h.reset(reached)
		return woken, nil
	}

	if !end.IsEnd() { // The rest of a large revision may have no event for a feed that waits for its end.
		for f := range h.feeds {
			if f.waiting && f.Unfinished != 0 {
				h.wakeUp(f)
				woken++
			}
		}
	}
	told := map[string]bool{} // prefixes that have a new event
	for _, e := range events {
		for prefix := range wanted.of(e.key) {
			if !told[prefix] {
				told[prefix] = true
				woken += h.wakeWaiting(h.prefixes[prefix])
			}
		}
	}
	h.appendToRing(events, reached)
	return woken, nil
}

// wantedPrefixes returns the key prefixes of the current feeds. It also returns the number of feeds
// that have joined so far, so that the caller can recognize feeds that join later.
func (h *Hub) wantedPrefixes() (wanted *prefixSet, joins uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.wanted == nil {
		h.wanted = newPrefixSet(maps.Keys(h.prefixes))
	}
	return h.wanted, h.joins
}

// appendToRing appends events to the ring, and drops the oldest when it is full.
func (h *Hub) appendToRing(events []event, reached command.Position) {
	h.ring, h.end = append(h.ring, events...), reached
	for _, e := range events {
		h.bytes += e.size()
	}
	drop := 0
	for ; h.bytes > HubBytes; drop++ {
		h.bytes -= h.ring[drop].size()
		h.start = h.ring[drop].at
		h.ring[drop] = event{}
	}
	h.ring = h.ring[drop:]
}
