package bench

import (
	"bufio"
	"context"
	"net/http/httputil"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// acks records when each write was acknowledged, so that a watcher can compute the delay of a
// notification. A write is looked up by the mark at the start of its value. The slice has one
// element per connection, and each connection updates only its own.
type acks struct{ of []ackedWrites }

// ackedWrites holds the most recent writes of one connection.
type ackedWrites struct {
	current atomic.Int64 // 1 + the number of the request in flight
	newest  []ackedWrite // ring buffer, indexed by request number
}

type ackedWrite struct {
	count atomic.Int64 // 1 + the request number; 0 while the field "at" is being changed
	at    atomic.Int64 // nanoseconds since the run began
}

// Each connection remembers its latest acknowledgments in a ring buffer. All these buffers together
// hold about ackSlots acknowledgments, as many as the fastest server sends in a few seconds.
const (
	ackSlots = 1 << 19
	minRing  = 1 << 8
	maxRing  = 1 << 15
)

func newAcks(connections int) *acks {
	a := &acks{of: make([]ackedWrites, connections)}
	for i := range a.of {
		a.of[i].newest = make([]ackedWrite, min(max(ackSlots/connections, minRing), maxRing))
	}
	return a
}

func (a *acks) begin(m mark) { a.of[m.conn].current.Store(int64(m.count) + 1) }

func (a *acks) acknowledged(m mark, at time.Duration) {
	w := &a.of[m.conn]
	slot := &w.newest[int(m.count)%len(w.newest)]
	slot.count.Store(0)
	slot.at.Store(int64(at))
	slot.count.Store(int64(m.count) + 1)
}

// delay returns the time from the acknowledgment of a write until a watcher saw it, or 0 if the
// write is still in flight. known is false if the write was never sent or is no longer in the ring.
func (a *acks) delay(m mark, seen time.Duration) (d time.Duration, known bool) {
	if int(m.conn) >= len(a.of) {
		return 0, false
	}
	w := &a.of[m.conn]
	count := int64(m.count) + 1
	underWay := w.current.Load() == count
	slot := &w.newest[int(m.count)%len(w.newest)]
	if slot.count.Load() == count {
		at := slot.at.Load()
		if slot.count.Load() == count {
			return max(0, seen-time.Duration(at)), true
		}
	}
	return 0, underWay
}

// watcher watches one key over its own connection.
type watcher struct {
	run *run
	key []byte
	p   *peer
}

// watchTimeout is longer than the wait time of any blocking query.
const watchTimeout = 90 * time.Second

// watch watches the key, reconnecting after errors, until ctx is done. It calls ready with nil when
// the watch is established, or with the error that prevented this. Only the first call matters.
func (w *watcher) watch(ctx context.Context, ready func(error)) {
	for ctx.Err() == nil {
		err := w.once(ctx, func() { ready(nil) })
		w.p.close()
		if ctx.Err() != nil {
			return
		}
		ready(err) // ignored unless it is the first call
		w.run.noteWatch(outcome{failure: failureOf(err)}, 0)
		retry.Sleep(ctx, retryPause)
	}
}

// once watches over a single connection until an error occurs.
func (w *watcher) once(ctx context.Context, ready func()) error {
	by := w.run.cfg.WatchBy
	if err := w.p.connect(ctx, time.Now().Add(w.run.cfg.Timeout)); err != nil {
		return err
	}
	c := w.p.conn

	if by == WatchStream {
		if err := c.sendRequest(w.p.dialect.watch(by, w.key, 0), time.Now().Add(w.run.cfg.Timeout)); err != nil {
			return err
		}
		if err := c.watchError(); err != nil {
			return err
		}
		if err := c.SetDeadline(time.Time{}); err != nil {
			return err
		}

		lines := bufio.NewReader(httputil.NewChunkedReader(c.in))
		for {
			line, err := lines.ReadBytes('\n')
			if err != nil {
				return err
			}
			ready() // the server sends a line before any change, which confirms the watch
			w.seen(by, line)
		}
	}

	var index uint64
	for first := true; ; first = false {
		c.Index = 0 // to detect a response without an index
		if _, err := c.Do(w.p.dialect.watch(by, w.key, index), time.Now().Add(watchTimeout)); err != nil {
			return err
		}
		// A query for a missing key returns 404 with an index, from which the next query can wait.
		if missing := c.head.status == 404 && c.Index > 0; !missing {
			if err := c.watchError(); err != nil {
				return err
			}
		}
		if !first {
			w.seen(by, c.body)
		}
		index = c.Index
		ready()
	}
}

// watchError returns an error if the last response rejected the watch.
func (c *Conn) watchError() error {
	if c.head.status == 200 {
		return nil
	}
	if c.head.length >= 0 {
		if err := c.readBody(); err != nil {
			return err
		}
	}
	return &responseError{describeFailure(c.head.status, c.body)}
}

func (w *watcher) seen(by WatchBy, piece []byte) {
	now := w.run.now()
	for _, value := range w.p.dialect.written(by, piece) {
		w.run.noteValue(value, now)
	}
}

// noteValue records the delay of a value that a watcher saw at the given time, if this run wrote it.
func (r *run) noteValue(value []byte, seen time.Duration) {
	m, err := markOf(value, r.load.seed)
	if err != nil {
		return
	}
	if d, known := r.acks.delay(m, seen); known {
		r.noteWatch(outcome{}, d)
	}
}
