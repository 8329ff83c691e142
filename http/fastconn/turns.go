package fastconn

import (
	"errors"
	"os"
	"time"

	"github.com/holdfast-db/holdfast/internal/httpwire/lockstep"
)

// Most clients send their next request when they have the response, which saves a system call (package
// lockstep). One that sends ahead after all is delayed by up to turnPatience, and not waited for again.
const (
	turnsAfter   = 32 // requests since the beginning, or since a pause
	turnPatience = 50 * time.Millisecond
)

// turns is what a connection knows of whether its client takes turns.
type turns struct {
	socket *lockstep.Socket // nil: there is none, or the client sends ahead
	streak int
	unsure bool // a read has taken the body to the byte, so that more may have arrived
	unsent *Response
}

// takesTurns reports, behind a request, whether the client is expected to wait for the response.
func (c *conn) takesTurns() bool {
	t := &c.turns
	if c.from < c.to {
		t.socket = nil
	}
	unsure := t.unsure
	t.streak, t.unsure = min(t.streak+1, turnsAfter), false
	return t.socket != nil && t.streak == turnsAfter && !unsure
}

// sendAndAwait sends a response, releases it, and reads what the client sends next if that comes soon.
// It reports whether the connection is still to be served.
func (c *conn) sendAndAwait(w *Response) bool {
	t := &c.turns
	if left := time.Until(c.readBy); left < turnPatience/2 || left > turnPatience {
		c.setReadBy(time.Now().Add(turnPatience))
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

// sent makes the connection idle behind the response of sendAndAwait, and reports whether to wait for more.
func (c *conn) sent() bool {
	c.turns.unsent.release()
	c.turns.unsent = nil
	c.busy.Store(false)
	return !c.s.closing.Load()
}
