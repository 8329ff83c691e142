package http

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"maps"
	"math"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/compact"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

const (
	// hubBytes limits the total size of the recent events that the hub keeps.
	hubBytes = 8 << 20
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

// feedHub reads new changes once on behalf of all feeds of a server. It encodes each change that
// any feed needs, and keeps the most recent events. Its goroutine starts with the first feed and
// stops when the last feed leaves.
type feedHub struct {
	s *Server

	mu    sync.Mutex
	stop  context.CancelFunc // stops the goroutine; nil while it is not running
	feeds map[*feed]struct{}
	// prefixes counts the feeds for each prefix. wanted caches the set of these prefixes, and is
	// nil when it must be rebuilt.
	prefixes map[string]int
	wanted   *prefixSet
	joins    uint64
	history  uint64 // the command.ReadInfo.History to which the positions below belong
	// ring holds the encoded events that any feed needs, oldest first. It covers the changes after
	// the position start, up to and including the position end.
	ring       []feedEvent
	bytes      int
	start, end command.Position
}

// feedEvent is a change that is already encoded as an event.
type feedEvent struct {
	at  command.Position
	key string
	// wire is the event with a compact item.
	wire []byte
	// json is the event with JSON data. It is nil until a feed needs it.
	json []byte
}

// size returns the memory that the hub reserves for the event, including its JSON form. That
// form is a third larger because of base64, and has about 200 bytes of field names.
func (e *feedEvent) size() int { return len(e.wire)*7/3 + 200 }

// appendFor appends the event for a feed whose token has the given root, with a compact item or with
// JSON data. The hub's lock must be held.
func (e *feedEvent) appendFor(b []byte, root string, asItem bool) ([]byte, error) {
	switch {
	case root == "" && asItem:
		return append(b, e.wire...), nil
	case root == "" && e.json != nil:
		return append(b, e.json...), nil
	}
	var c compact.Change
	_, item, _ := bytes.Cut(e.wire, []byte(compact.StreamField))
	if err := compact.DecodeChange(item[compact.SizeLen:len(item)-1], &c); err != nil {
		return b, err
	}
	if c.Record.Key = c.Record.Key[len(root):]; c.Prev != nil {
		c.Prev.Key = c.Record.Key
	}
	start := len(b)
	if b = appendFeedChange(b, e.at, &c, asItem); root == "" {
		e.json = bytes.Clone(b[start:])
	}
	return b, nil
}

func newFeedHub(s *Server) *feedHub {
	return &feedHub{s: s, feeds: map[*feed]struct{}{}, prefixes: map[string]int{}}
}

// join registers a feed. If the hub is not running, it starts at the given revision, which this
// node must have applied.
func (h *feedHub) join(f *feed, applied uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.stop != nil && f.history > h.history {
		h.stop() // its events were replaced, and the feeds that it still has are ending
		h.stop = nil
	}
	if h.stop == nil {
		h.history = f.history
		h.reset(command.EndOf(applied))
		var ctx context.Context
		ctx, h.stop = context.WithCancel(h.s.stopping)
		go h.follow(ctx)
	}
	f.joined, f.since = h.joins, h.end
	h.joins++
	h.feeds[f] = struct{}{}
	if h.prefixes[f.full]++; h.prefixes[f.full] == 1 {
		h.wanted = nil
	}
}

// rejoin makes a feed read from the store the changes that the hub has seen so far. On an edge, the
// hub has skipped those that were outside the subset at the time.
func (h *feedHub) rejoin(f *feed) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f.joined, f.since = h.joins, h.end
	h.joins++
}

func (h *feedHub) leave(f *feed) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.feeds, f)
	if h.prefixes[f.full]--; h.prefixes[f.full] == 0 {
		delete(h.prefixes, f.full)
		h.wanted = nil
	}
	if len(h.feeds) == 0 {
		h.stop()
		h.stop = nil
		h.reset(command.Position{})
	}
}

// reset empties the ring, and makes the hub continue after the given position.
func (h *feedHub) reset(end command.Position) {
	h.ring, h.bytes, h.start, h.end = nil, 0, end, end
}

// position returns the feed's position: everything up to it was sent.
func (h *feedHub) position(f *feed) command.Position {
	h.mu.Lock()
	defer h.mu.Unlock()
	return f.pos
}

// collect appends about feedPiece bytes of the feed's next events to b. If there are none, it marks
// the feed as waiting. The result covered is false if the hub's ring of recent events does not
// include the feed's position.
func (h *feedHub) collect(f *feed, b []byte) (out []byte, covered bool, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f.waiting = false
	if f.broken != nil || f.pos.Before(h.start) || f.pos.Before(f.since) {
		return b, false, f.broken
	}
	events := h.after(f.pos)
	for i := range events {
		e := &events[i]
		if len(b) >= feedPiece {
			return b, true, nil
		}
		if strings.HasPrefix(e.key, f.full) && e.key != f.x.root() && f.x.mayRead(e.key) {
			if b, err = e.appendFor(b, f.x.root(), f.compact); err != nil {
				return b, true, err
			}
		}
		f.pos = e.at
	}
	f.waiting = len(b) == 0
	return b, true, nil
}

// after returns the events in the ring that come after p.
func (h *feedHub) after(p command.Position) []feedEvent {
	return h.ring[sort.Search(len(h.ring), func(i int) bool { return p.Before(h.ring[i].at) }):]
}

// follow is the hub's goroutine.
func (h *feedHub) follow(ctx context.Context) {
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
func (h *feedHub) fail(ctx context.Context, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if ctx.Err() != nil {
		return // the feeds may belong to a new hub goroutine
	}
	for f := range h.feeds {
		f.broken = err
		f.wakeUp()
	}
}

// wakeUp wakes a feed. The hub's lock must be held.
func (f *feed) wakeUp() {
	f.waiting = false
	wake.TrySend(f.wake, struct{}{})
}

// takeChanges waits for new changes, adds their events to the ring, and returns the number of feeds
// that it woke.
func (h *feedHub) takeChanges(ctx context.Context) (woken int, err error) {
	h.mu.Lock()
	end, history := h.end, h.history
	h.mu.Unlock()
	o := command.ReadOptions{Mode: command.ReadStale, Held: true}
	if end.IsEnd() {
		o.MinRevision, o.Wait, o.MayCome = end.Revision+1, hubWait, true
	}
	var (
		events  []feedEvent
		reached command.Position
		wanted  *prefixSet
		joins   uint64
		lost    bool // the changes after end are compacted, not yet received, or beyond a jump
	)
	info, err := h.s.unguarded.Read(ctx, o, func(v command.View) (err error) {
		wanted, joins = h.wantedPrefixes()
		if events, lost = nil, v.Revision() > end.Revision+hubMaxJump; lost {
			reached = command.EndOf(v.Revision())
			return nil
		}
		var wire []byte // all encoded events
		var ends []int
		reached, err = changesAfter(v, "", end, math.MaxUint64, time.Now(), func(ch *command.Change) (more bool, err error) {
			if len(wire) >= hubStep {
				return false, nil
			}
			if !wanted.has(ch.Record.Key) {
				return true, nil
			}
			c, err := describeChange(v, ch)
			wire = appendFeedChange(wire, ch.At, &c, true)
			events = append(events, feedEvent{at: ch.At, key: strings.Clone(ch.Record.Key)})
			ends = append(ends, len(wire))
			return true, err
		})
		if lost = errors.Is(err, command.ErrCompacted) || errors.Is(err, command.ErrHistoryAway); lost {
			reached = command.EndOf(v.Revision())
			return nil
		}
		for i, from := 0, 0; i < len(events); i++ {
			events[i].wire = wire[from:ends[i]:ends[i]]
			from = ends[i]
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
	if lost {
		h.reset(reached)
	} else {
		h.appendToRing(events, reached)
	}
	told := map[string]struct{}{} // prefixes that have a new event
	for _, e := range events {
		for prefix := range wanted.of(e.key) {
			told[prefix] = struct{}{}
		}
	}
	for f := range h.feeds {
		_, tell := told[f.full]
		switch {
		case f.joined >= joins:
			// The feed joined after this read began, so its prefix was not included.
			f.since = reached
		case !f.waiting:
			continue
		case !lost && !tell:
			if f.pos.Before(reached) {
				f.pos = reached
			}
			continue
		}
		if f.waiting {
			f.wakeUp()
			woken++
		}
	}
	return woken, nil
}

// wantedPrefixes returns the key prefixes of the current feeds. It also returns the number of feeds
// that have joined so far, so that the caller can recognize feeds that join later.
func (h *feedHub) wantedPrefixes() (wanted *prefixSet, joins uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.wanted == nil {
		h.wanted = newPrefixSet(maps.Keys(h.prefixes))
	}
	return h.wanted, h.joins
}

// prefixSet is an immutable set that finds the prefixes with which a key starts. A lookup takes one
// map access per distinct prefix length. Even ten thousand feeds usually have only a few distinct
// lengths.
type prefixSet struct {
	all     map[string]struct{}
	lengths []int // distinct prefix lengths, ascending
}

func newPrefixSet(prefixes iter.Seq[string]) *prefixSet {
	s := &prefixSet{all: map[string]struct{}{}}
	lengths := map[int]struct{}{}
	for p := range prefixes {
		s.all[p], lengths[len(p)] = struct{}{}, struct{}{}
	}
	s.lengths = slices.Sorted(maps.Keys(lengths))
	return s
}

// of yields the prefixes that a key begins with, the shortest first.
func (s *prefixSet) of(key string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, n := range s.lengths {
			if n > len(key) {
				return
			}
			if _, ok := s.all[key[:n]]; ok && !yield(key[:n]) {
				return
			}
		}
	}
}

// has reports whether key starts with any prefix in the set.
func (s *prefixSet) has(key string) bool {
	for range s.of(key) {
		return true
	}
	return false
}

// appendToRing appends events to the ring, and drops the oldest when it is full.
func (h *feedHub) appendToRing(events []feedEvent, reached command.Position) {
	h.ring, h.end = append(h.ring, events...), reached
	for _, e := range events {
		h.bytes += e.size()
	}
	drop := 0
	for ; h.bytes > hubBytes; drop++ {
		h.bytes -= h.ring[drop].size()
		h.start = h.ring[drop].at
		h.ring[drop] = feedEvent{}
	}
	h.ring = h.ring[drop:]
}
