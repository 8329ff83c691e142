package transport

import (
	"errors"
	"os"
	"time"
)

// The functions in this file apply timeouts to a lack of progress rather than to total time, so
// that large messages can cross slow links. Progress is measured by the peer's TCP acknowledgments,
// because the local kernel accepts megabytes at once and sends them later.

// acked returns how many of the bytes written to c the peer's kernel has acknowledged. ok is false
// if the platform does not report this.
func (c *conn) acked() (bytes uint64, ok bool) {
	written := c.written.Load()
	left, ok := unacked(c)
	return written - min(uint64(left), written), ok
}

// writeWithProgress writes all of b, however long that takes. It fails if the write makes no
// progress for longer than the timeout passed as idle.
func writeWithProgress(c *conn, b []byte, idle time.Duration) (done int, err error) {
	acked, known := c.acked()
	for {
		if err := c.SetWriteDeadline(time.Now().Add(idle)); err != nil {
			return done, err
		}
		n, err := c.Write(b[done:])
		done += n
		if err == nil || !errors.Is(err, os.ErrDeadlineExceeded) {
			return done, err
		}
		now, _ := c.acked()
		if n == 0 && (!known || now <= acked) {
			return done, err
		}
		acked = now
	}
}

// responseReader reads the responses to Raft requests. It does not time out while the request is
// still being delivered and makes progress. Once the peer has received the whole request, the
// response must arrive within conn.responseTimeout. A responseReader is not safe for concurrent
// use.
type responseReader struct {
	c    *conn
	size int64 // size of the request in bytes
}

// checksPerTimeout is how many times per Config.Timeout a blocked responseReader checks for
// progress.
const checksPerTimeout = 6

// Read implements io.Reader.
func (r *responseReader) Read(b []byte) (int, error) {
	acked, known := r.c.acked()
	for moved := time.Now(); ; {
		if err := r.c.SetReadDeadline(time.Now().Add(r.c.t.cfg.Timeout / checksPerTimeout)); err != nil {
			return 0, err
		}
		n, err := r.c.Read(b)
		if n > 0 || err == nil || !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
		now, _ := r.c.acked()
		limit := r.c.responseTimeout(r.size)
		if known && now < r.c.written.Load() {
			limit = r.c.stallLimit(r.size)
		}
		if known && now > acked {
			acked, moved = now, time.Now()
		} else if time.Since(moved) >= limit {
			return 0, err
		}
	}
}
