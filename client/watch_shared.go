package client

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// Watches that request the same changes form a group. Each of them begins with a stream of its own,
// so that the server checks its start. A watch subscribes to the group's shared stream once it has
// received a change that the shared stream has just delivered too. It returns to a stream of its
// own, after its last event, if it falls too far behind or the shared stream ends. The shared stream
// therefore never has to report an error or to wait for a callback.

const (
	// maxQueued is the size of the events that may wait for one subscriber. Subscribers share the
	// memory of their events.
	maxQueued = 4 << 20
	// maxRecent is the size of the events that a shared stream keeps for watches that want to join.
	maxRecent = 64 << 10
	// eventOverhead is the approximate size of an event without its keys and values.
	eventOverhead = 384
)

// errJoined ends a watcher's own stream when the watcher has subscribed to a shared one.
var errJoined = errors.New("joined a shared stream")

// watchGroups holds the groups of a client. The zero value is ready to use.
type watchGroups struct {
	mu       sync.Mutex
	byTarget map[string]*watchGroup // guarded by mu
}

// watchGroup is the set of watches whose requests differ only in their start.
type watchGroup struct {
	target  string
	watches atomic.Int64
	// published counts the events of the group's shared streams. It changes only while mu is held.
	published atomic.Int64

	mu     sync.Mutex
	stream *sharedStream // nil while there is no subscriber; guarded by mu
}

// sharedStream is a watcher that passes its events to subscribers. The lock of its group guards the
// fields after done.
type sharedStream struct {
	cluster string
	stop    context.CancelFunc
	done    chan struct{} // closed when the stream's goroutine has ended

	subscribers []*subscription
	// recent holds the events that follow the event before, and recentSize is their size.
	before     eventMark
	recent     []*Event
	recentSize int
}

// subscription is the queue of one watch. The lock of the group guards the fields after wake.
type subscription struct {
	stream *sharedStream
	wake   chan struct{} // capacity 1

	queue []*Event
	size  int
	// resumeAt is set when no more events will be queued. It is the ID after which the watch must
	// continue by itself.
	resumeAt string
}

// eventMark identifies a change. The time tells apart the changes of two histories that use the same
// revisions, as after a disk revert.
type eventMark struct {
	id   string
	time time.Time
}

func markOf(e *Event) eventMark { return eventMark{e.ID, e.Time} }

func (m eventMark) equal(other eventMark) bool { return m.id == other.id && m.time.Equal(other.time) }

// enter adds a watch to the group for its request.
func (gs *watchGroups) enter(r request) *watchGroup {
	r.query.Del("from")
	r.query.Del("init")
	name := target(r.path, r.query)
	gs.mu.Lock()
	defer gs.mu.Unlock()
	g := gs.byTarget[name]
	if g == nil {
		g = &watchGroup{target: name}
		if gs.byTarget == nil {
			gs.byTarget = map[string]*watchGroup{}
		}
		gs.byTarget[name] = g
	}
	g.watches.Add(1)
	return g
}

func (gs *watchGroups) leave(g *watchGroup) {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	if g.watches.Add(-1) == 0 {
		delete(gs.byTarget, g.target)
	}
}

// join subscribes to the group's shared stream, and reports whether that was possible. It starts the
// stream if there is none. The events of an initial listing have no time, and never match.
func (w *watcher) join(ctx context.Context) bool {
	g := w.group
	if g == nil || g.watches.Load() < 2 || w.last.time.IsZero() {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.stream == nil {
		g.startStream(ctx, *w)
	}
	s := g.stream
	next := 1 + slices.IndexFunc(s.recent, func(e *Event) bool { return markOf(e).equal(w.last) })
	if s.cluster != w.cluster || (next == 0 && !s.before.equal(w.last)) {
		return false
	}
	// The token may have lost the right to read events that were sent before the watch began.
	if int64(len(s.recent)-next) > g.published.Load()-w.publishedBefore {
		return false
	}
	w.subscription = &subscription{stream: s, wake: make(chan struct{}, 1), queue: slices.Clone(s.recent[next:])}
	s.subscribers = append(s.subscribers, w.subscription)
	return true
}

// startStream starts a shared stream that continues where w is. The caller must hold g.mu.
func (g *watchGroup) startStream(ctx context.Context, w watcher) {
	s := &sharedStream{cluster: w.cluster, done: make(chan struct{}), before: w.last}
	ctx, s.stop = context.WithCancel(context.WithoutCancel(ctx))
	g.stream, w.group = s, nil
	w.fn = func(e Event) error {
		g.publish(s, &e)
		return nil
	}
	go func() {
		defer close(s.done)
		_ = w.runAsTracker(ctx) // Each subscriber gets the error from its own stream.
		g.mu.Lock()
		defer g.mu.Unlock()
		// Heartbeats may have moved this position past the last event, which may be compacted by now.
		g.dismiss(s, w.request.lastEventID, func(*subscription) bool { return true })
	}()
}

// publish queues an event for all subscribers of s.
func (g *watchGroup) publish(s *sharedStream, e *Event) {
	size := sizeOf(e)
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.stream != s {
		return // The stream is stopping.
	}
	g.published.Add(1)
	for s.recent, s.recentSize = append(s.recent, e), s.recentSize+size; s.recentSize > maxRecent; {
		s.before, s.recentSize = markOf(s.recent[0]), s.recentSize-sizeOf(s.recent[0])
		s.recent[0], s.recent = nil, s.recent[1:]
	}
	for _, sub := range s.subscribers {
		sub.queue, sub.size = append(sub.queue, e), sub.size+size
		if len(sub.queue) == 1 {
			wake.TrySend(sub.wake, struct{}{})
		}
	}
	id, _, _ := strings.Cut(e.ID, subsetSeparator)
	g.dismiss(s, id, func(sub *subscription) bool { return sub.size > maxQueued })
}

// dismiss ends the chosen subscriptions, whose watches continue after the event with the given ID.
// The stream stops with its last subscription. The caller must hold g.mu.
func (g *watchGroup) dismiss(s *sharedStream, id string, chosen func(*subscription) bool) {
	s.subscribers = slices.DeleteFunc(s.subscribers, func(sub *subscription) bool {
		if !chosen(sub) {
			return false
		}
		sub.resumeAt = id
		wake.TrySend(sub.wake, struct{}{})
		return true
	})
	if len(s.subscribers) == 0 && g.stream == s {
		g.stream = nil
		s.stop()
	}
}

// followShared passes the events of the watcher's subscription to its callback. It returns nil if
// the watch must continue with a stream of its own.
func (w *watcher) followShared(ctx context.Context) error {
	g, sub := w.group, w.subscription
	defer g.unsubscribe(sub)
	w.subscription = nil
	var events []*Event
	for {
		clear(events)
		g.mu.Lock()
		events, sub.queue, sub.size = sub.queue, events[:0], 0
		resumeAt := sub.resumeAt
		g.mu.Unlock()
		for _, e := range events {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			if err := w.fn(cloneEvent(e)); err != nil {
				return err
			}
		}
		if resumeAt != "" {
			w.request.lastEventID = resumeAt
			return nil
		}
		select {
		case <-sub.wake:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// unsubscribe ends a subscription. If it was the last one, unsubscribe waits for the stream to end.
func (g *watchGroup) unsubscribe(sub *subscription) {
	s := sub.stream
	g.mu.Lock()
	g.dismiss(s, "", func(other *subscription) bool { return other == sub })
	stopped := g.stream != s
	g.mu.Unlock()
	if stopped {
		<-s.done
	}
}

func sizeOf(e *Event) int {
	size := eventOverhead + len(e.Record.Key) + len(e.Record.Value)
	if e.Prev != nil {
		size += len(e.Prev.Key) + len(e.Prev.Value)
	}
	return size
}

// cloneEvent returns a copy of e that shares no modifiable memory with it.
func cloneEvent(e *Event) Event {
	c := *e
	c.Record.Value = bytes.Clone(e.Record.Value)
	if e.Prev != nil {
		c.Prev = new(*e.Prev)
		c.Prev.Value = bytes.Clone(e.Prev.Value)
	}
	if e.Author != nil {
		c.Author = new(*e.Author)
	}
	return c
}
