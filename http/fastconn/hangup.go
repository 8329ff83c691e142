package fastconn

import (
	"errors"
	"os"
	"sync"
	"time"
)

// HangupCheck is how long a request is under way, at most, before the server looks whether its client
// has hung up, which ends the request's context. To look costs more than most requests.
const HangupCheck = 100 * time.Millisecond

// hangupCheck finds the requests that take long. Its timer runs on while the connection has requests, and
// looks when it meets the same one twice: so no request sets or stops a timer.
type hangupCheck struct {
	timer *time.Timer   // made for the first request
	ended chan struct{} // gets one when a look has ended
	found bool          // the client is gone

	mu       sync.Mutex
	armed    bool // guarded by mu; the timer runs
	underWay bool // guarded by mu; a request has come whole, and is not answered
	met      bool // guarded by mu; the timer has met that request
	looking  bool // guarded by mu; checkHangup reads from the connection
}

// beginHangupCheck notes that a request has come whole.
func (c *conn) beginHangupCheck() {
	h := &c.hangup
	h.mu.Lock()
	defer h.mu.Unlock()
	h.underWay, h.met = true, false
	switch {
	case h.timer == nil:
		h.ended = make(chan struct{}, 1)
		h.timer = time.AfterFunc(HangupCheck/2, c.checkHangup)
	case !h.armed:
		h.timer.Reset(HangupCheck / 2)
	}
	h.armed = true
}

// beginLook reports whether the request under way has taken long. Else it sets the timer again, if needed.
func (c *conn) beginLook() bool {
	h := &c.hangup
	h.mu.Lock()
	defer h.mu.Unlock()
	h.armed, h.looking = h.underWay && !h.met, h.underWay && h.met
	if h.armed {
		h.met = true
		h.timer.Reset(HangupCheck / 2)
	}
	if h.looking {
		c.setReadBy(time.Time{})
	}
	return h.looking
}

// checkHangup reads what the client of a long request sends next: the end of the connection if it has
// hung up, which cancels the request.
func (c *conn) checkHangup() {
	if !c.beginLook() {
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

// endHangupCheck returns when no look runs any more, nor will for this request.
func (c *conn) endHangupCheck() {
	h := &c.hangup
	h.mu.Lock()
	looking := h.looking
	h.underWay, h.looking = false, false
	h.mu.Unlock()
	if looking {
		c.setReadBy(time.Unix(1, 0)) // ends the read of checkHangup
		<-h.ended
	}
}
