package fastconn

import (
	"errors"
	"os"
	"time"

	"github.com/holdfast-db/holdfast/internal/httpwire/lockstep"
)

// Most clients take turns with the server: they wait for a response before they send the next
// request. For such a client, package lockstep saves one system call per request. If the client
// then pipelines a request after all, that request is delayed by up to turnTimeout, and the
// optimization is turned off for the connection.
const (
	turnsAfter  = 32 // consecutive requests before the optimization starts
	turnTimeout = 50 * time.Millisecond
)

// turns tracks whether the client waits for each response before it sends the next request.
type turns struct {
	socket *lockstep.Socket // nil if unavailable, or if the client pipelines
	streak int
	unsure bool // a read stopped at the end of the body, so more bytes may be waiting
	unsent *Response
}

// takesTurns is called after each request, and reports whether the client is expected to wait for
// the response.
func (c *conn) takesTurns() bool {
	t := &c.turns
	if c.from < c.to {
		t.socket = nil
	}
	unsure := t.unsure
	t.streak, t.unsure = min(t.streak+1, turnsAfter), false
	return t.socket != nil && t.streak == turnsAfter && !unsure
}

// sendAndAwait sends and releases a response, and then reads the client's next request if it
// arrives within turnTimeout. It reports whether to keep serving the connection.
func (c *conn) sendAndAwait(w *Response) bool {
	t := &c.turns
	if left := time.Until(c.readBy); left < turnTimeout/2 || left > turnTimeout {
		c.setReadBy(time.Now().Add(turnTimeout))
	}
	t.unsent = w
	written, read, err := t.socket.Exchange(w.out, c.in[:])
	if t.unsent != nil {
		t.unsent, w.out = nil, w.out[:copy(w.out, w.out[written:])]
		return w.close()
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.streak = 0
		if read = t.socket.ReadArrived(c.in[:]); read > 0 {
			t.socket = nil
		}
	}
	c.from, c.to = 0, read
	return c.busy.CompareAndSwap(false, true)
}

// sent is called when sendAndAwait has written the response. It marks the connection idle, and
// reports whether to wait for another request.
func (c *conn) sent() bool {
	c.turns.unsent.release()
	c.turns.unsent = nil
	c.busy.Store(false)
	return !c.s.closing.Load()
}
