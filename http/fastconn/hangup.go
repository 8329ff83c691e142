package fastconn

import (
	"errors"
	"os"
	"sync"
	"time"
)

// HangupCheck is the longest time that a request runs before the server checks whether the client
// has disconnected. A disconnect cancels the request's context. The check is delayed because it
// costs more than most requests.
const HangupCheck = 100 * time.Millisecond

// hangupCheck detects a client that disconnects during a slow request. Its timer fires periodically
// while the connection has requests. If the same request is active at two consecutive ticks, the
// check starts a probe, which is a read from the connection that detects a disconnect. This avoids
// starting and stopping a timer for every request.
type hangupCheck struct {
	timer *time.Timer   // created by the first request
	ended chan struct{} // receives a value when a probe ends
	found bool          // the client has disconnected

	mu      sync.Mutex
	armed   bool // guarded by mu; the timer is running
	active  bool // guarded by mu; a fully received request is being handled
	seen    bool // guarded by mu; the timer has already seen that request
	probing bool // guarded by mu; checkHangup is reading from the connection
}

// beginHangupCheck records that a request has been received in full.
func (c *conn) beginHangupCheck() {
	h := &c.hangup
	h.mu.Lock()
	defer h.mu.Unlock()
	h.active, h.seen = true, false
	switch {
	case h.timer == nil:
		h.ended = make(chan struct{}, 1)
		h.timer = time.AfterFunc(HangupCheck/2, c.checkHangup)
	case !h.armed:
		h.timer.Reset(HangupCheck / 2)
	}
	h.armed = true
}

// beginProbe reports whether the current request has run long enough that the connection should be
// checked for a disconnect. If a request is active but has not run that long, beginProbe restarts
// the timer.
func (c *conn) beginProbe() bool {
	h := &c.hangup
	h.mu.Lock()
	defer h.mu.Unlock()
	h.armed, h.probing = h.active && !h.seen, h.active && h.seen
	if h.armed {
		h.seen = true
		h.timer.Reset(HangupCheck / 2)
	}
	if h.probing {
		c.setReadBy(time.Time{})
	}
	return h.probing
}

// checkHangup reads from the connection during a slow request. If the read shows that the client
// has disconnected, it cancels the request.
func (c *conn) checkHangup() {
	if !c.beginProbe() {
		return
	}
	defer func() { c.hangup.ended <- struct{}{} }()
	if c.to == len(c.in) {
		return
	}
	n, err := c.conn.Read(c.in[c.to:])
	c.to += n
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.hangup.found = true
		c.cancel()
	}
}

// endHangupCheck stops any running probe and waits for it. No further probe starts for this
// request.
func (c *conn) endHangupCheck() {
	h := &c.hangup
	h.mu.Lock()
	probing := h.probing
	h.active, h.probing = false, false
	h.mu.Unlock()
	if probing {
		c.setReadBy(time.Unix(1, 0)) // interrupts the read in checkHangup
		<-h.ended
	}
}
