package transport

import (
	"net"
	"os"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// wanShaper paces bulk data (replication and state transfers) to a peer at another site. It keeps
// all bulk data to that site within Config.WANRate, and limits the data in flight to what the link
// can deliver soon. Heartbeats, votes and calls share the link, and must not wait behind megabytes
// in a router's buffer.
type wanShaper struct {
	limit  *rate.Limiter // shared by all peers at the site; nil if unlimited
	window *window       // shared by all connections to the peer
}

// shaperLocked returns the shaper for a connection to p at the given site, or nil if that is this
// node's own site. The caller holds t.mu.
func (t *Transport) shaperLocked(p *peer, site string) *wanShaper {
	if site == t.site {
		return nil
	}
	limit, ok := t.wan[site]
	if !ok {
		limit = newLimiter(t.cfg.WANRate)
		t.wan[site] = limit
	}
	return &wanShaper{limit: limit, window: &p.window}
}

// writeBulk writes data that may be delayed by WAN shaping. It has no overall timeout, but fails if
// it makes no progress for longer than the timeout passed as idle.
func (c *conn) writeBulk(b []byte, idle time.Duration) (done int, err error) {
	if c.shaper == nil {
		return writeWithProgress(c, b, idle)
	}
	for done < len(b) && err == nil {
		piece := b[done:min(len(b), done+c.shaper.writeSize())]
		if c.purpose == purposeTransfer {
			c.yieldToLog()
		}
		if err = c.waitRate(len(piece)); err == nil {
			err = c.waitWindow(len(piece), idle)
		}
		if err == nil {
			var n int
			n, err = writeWithProgress(c, piece, idle)
			done += n
		}
	}
	return done, err
}

// yieldToLog delays a write of a state transfer while the link delays replication to the same peer. A backfill
// would otherwise take half of the link. It still sends a little, so that it does not time out.
func (c *conn) yieldToLog() {
	const longest, step = 2 * time.Second, 100 * time.Millisecond
	for range longest / step {
		if !c.peer.bandwidth.delaysLog(time.Now(), c.peer.measuredRoundTrip()) || !retry.Sleep(c.t.ctx, step) {
			return
		}
	}
}

// writeSize returns the maximum number of bytes to write at once.
func (f *wanShaper) writeSize() int {
	n := f.window.writeSize()
	if f.limit != nil {
		n = min(n, f.limit.Burst())
	}
	return n
}

// waitRate blocks until the site's rate limit allows sending the given number of bytes.
func (c *conn) waitRate(bytes int) error {
	if c.shaper.limit == nil {
		return nil
	}
	r := c.shaper.limit.ReserveN(time.Now(), bytes)
	wait := time.NewTimer(r.Delay())
	defer wait.Stop()
	select {
	case <-wait.C:
		return nil
	case <-c.done:
		r.Cancel()
		return net.ErrClosed
	}
}

// waitWindow blocks until the window has room for the given number of bytes, or no data is in
// flight.
func (c *conn) waitWindow(bytes int, idle time.Duration) error {
	w := c.shaper.window
	limited := false
	moved, least := time.Now(), -1
	backoff := retry.Backoff{Min: time.Millisecond, Max: 16 * time.Millisecond}
	for {
		left, ok := unacked(c)
		if !ok {
			return nil
		}
		// left includes the overhead of TLS, so an exact comparison would waste a whole write's room.
		w.use(time.Now(), left+bytes)
		if left == 0 || left+bytes-bytes/8 <= w.bytes() {
			break
		}
		limited = true
		if least < 0 || left < least {
			moved, least = time.Now(), left
		} else if time.Since(moved) > idle {
			return os.ErrDeadlineExceeded
		}
		select {
		case <-time.After(backoff.Next()):
		case <-c.done:
			return net.ErrClosed
		}
	}
	if now, shortest, ok := roundTrips(c); ok {
		w.adjust(time.Now(), now, shortest, limited)
	}
	return nil
}

const (
	// firstWindow is the initial window size. minWindow still allows 40 KB/s at a round-trip time
	// of 200 ms. maxWindow exceeds the data that Raft ever has in flight.
	firstWindow = 32 << 10
	minWindow   = 8 << 10
	maxWindow   = 16 << 20
	// Limits on the size of one write. A write is a burst, which itself causes delay on a slow link.
	maxWriteSize = 128 << 10
	minWriteSize = 2 << 10
	// maxQueueDelay is how much delay bulk data may add to other traffic on the link. Any
	// round-trip time above the minimum is taken to be time spent in a queue, mostly behind bulk
	// data.
	maxQueueDelay = 150 * time.Millisecond
	// On a long link, that delay may grow to three quarters of the round trip, up to maxDistantQueueDelay.
	// Otherwise the burst that fills a slow link would itself count as congestion.
	maxDistantQueueDelay = 500 * time.Millisecond
	// speedLifetime is how long a window or a replication rate stays valid without bulk data that tests it,
	// in addition to rampTrips round trips.
	speedLifetime = 5 * time.Second
)

// minRTT tracks the lowest recent round-trip time, which is the latency to a peer without queuing
// delay. The zero value holds no measurement.
type minRTT struct {
	mu sync.Mutex
	d  time.Duration // mu guards d and at
	at time.Time
}

// minRTTLifetime is how long a minimum round-trip time stays valid. It expires because routes
// change.
const minRTTLifetime = 10 * time.Minute

// note records a round-trip time and returns the current minimum.
func (s *minRTT) note(at time.Time, d time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.d == 0 || d < s.d || at.Sub(s.at) > minRTTLifetime {
		s.d, s.at = d, at
	}
	return s.d
}

func (s *minRTT) reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.d = 0
}

// get returns the shortest round trip, or 0 if none is known.
func (s *minRTT) get() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.d
}

// below reports whether the minimum is known and less than d.
func (s *minRTT) below(d time.Duration) bool {
	known := s.get()
	return known > 0 && known < d
}

// window limits the bytes in flight to a peer, based on the queuing delay that they cause. TCP
// alone fills all buffers along the path, and on a slow link those may hold a minute's worth of
// data. The window doubles every round trip until queuing delay appears, and shrinks by up to half
// when the delay exceeds maxQueueDelay. After it has shrunk once, it grows by only an eighth per round
// trip.
//
// If the delay persists while the window is at its minimum, it is not caused by this node's data.
// Instead the route has become longer, as when a site falls back to a satellite link. The delay
// then counts as part of the base latency.
type window struct {
	minRTT       minRTT
	mu           sync.Mutex
	size         int // 0 until first used; mu guards this and the fields below
	congested    bool
	changed      time.Time
	used         time.Time     // when a writer last needed more than firstWindow
	rttAtMinimum time.Duration // the last round-trip time, if it stayed high even with minWindow
	floor        time.Duration // base round-trip time of a route that has become longer
	floorAt      time.Time
}

// reset discards all measurements.
func (w *window) reset() {
	w.minRTT.reset()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.size, w.congested, w.rttAtMinimum, w.floor = firstWindow, false, 0, 0
}

// use notes that a writer wants to have the given number of bytes in flight. A large window that has not
// been needed for speedLifetime starts again at firstWindow, because the link may have slowed down.
func (w *window) use(at time.Time, bytes int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.size > firstWindow && at.Sub(w.used) > speedLifetime+rampTrips*max(w.minRTT.get(), w.floor) {
		w.size, w.congested = firstWindow, false
	}
	if bytes > firstWindow {
		w.used = at
	}
}

// expire makes a large window start again with its next use.
func (w *window) expire() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.used = time.Time{}
}

func (w *window) bytes() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.size == 0 {
		w.size = firstWindow
	}
	return w.size
}

func (w *window) writeSize() int { return min(max(w.bytes()/8, minWriteSize), maxWriteSize) }

// adjust resizes the window according to the queuing delay. The parameter now is a connection's
// current round-trip time, and shortest is its minimum round-trip time. The parameter limited is
// true if the writer had to wait for room in the window; otherwise the window does not grow.
func (w *window) adjust(at time.Time, now, shortest time.Duration, limited bool) {
	shortest = w.minRTT.note(at, shortest)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.floor = min(w.floor, now)
	if at.Sub(w.floorAt) > minRTTLifetime {
		w.floor = 0
	}
	if at.Sub(w.changed) < now {
		return // the last change has not taken effect yet
	}
	base := max(shortest, w.floor)
	queue, before := now-base, w.rttAtMinimum
	allowed := min(max(base*3/4, maxQueueDelay), maxDistantQueueDelay)
	w.rttAtMinimum = 0
	switch {
	case queue > allowed && w.size == minWindow && before > 0 && now > before-before/10:
		w.size, w.congested, w.changed, w.floor, w.floorAt = firstWindow, false, at, now, at
	case queue > allowed && w.size == minWindow:
		w.rttAtMinimum, w.changed = now, at
	case queue > allowed:
		fitting := int(float64(w.size) * float64(base+allowed/2) / float64(now)) // would leave half of the allowed delay
		w.size, w.congested, w.changed = max(w.size/2, fitting, minWindow), true, at
	case queue > allowed*3/4 || !limited:
	case w.congested:
		w.size, w.changed = min(w.size+w.size/8, maxWindow), at
	default:
		w.size, w.changed = min(2*w.size, maxWindow), at
	}
}
