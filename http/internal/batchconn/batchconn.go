// Package batchconn combines the small writes to a connection. net/http's HTTP/2 server would otherwise send the
// header and the body of each response in separate TLS records and system calls.
package batchconn

import (
	"cmp"
	"net"
	"runtime"
	"sync"
	"time"
)

const (
	// maxQueued is the number of bytes at which Write waits.
	maxQueued = 32 << 10
	// maxKept is the size of the largest buffer that is used again.
	maxKept = 32 << 10
)

// Conn is a connection that writes in the background. A failed write closes it.
type Conn struct {
	net.Conn
	timeout time.Duration

	mu      sync.Mutex
	changed sync.Cond // uses mu
	queued  []byte    // guarded by mu
	err     error     // guarded by mu; set once no more writes are accepted
}

// New returns a Conn whose peer has the timeout to accept each batch.
func New(conn net.Conn, timeout time.Duration) *Conn {
	c := &Conn{Conn: conn, timeout: timeout}
	c.changed.L = &c.mu
	go c.send()
	return c
}

// Write queues b.
func (c *Conn) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.queued) >= maxQueued && c.err == nil {
		c.changed.Wait()
	}
	if c.err != nil {
		return 0, c.err
	}
	c.queued = append(c.queued, b...)
	c.changed.Broadcast()
	return len(b), nil
}

func (c *Conn) send() {
	defer c.Conn.Close()
	for batch := c.take(nil); len(batch) > 0; batch = c.take(batch) {
		_ = c.SetWriteDeadline(time.Now().Add(c.timeout))
		if _, err := c.Conn.Write(batch); err != nil {
			c.stop(err)
			return
		}
		if cap(batch) > maxKept {
			batch = nil
		}
	}
}

// take waits for bytes to send, and exchanges them for a spare buffer. It returns none after Close.
func (c *Conn) take(spare []byte) (batch []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.queued) == 0 && c.err == nil {
		c.changed.Wait()
	}
	c.mu.Unlock()
	runtime.Gosched() // let the goroutines that are about to write join this batch
	c.mu.Lock()
	batch, c.queued = c.queued, spare[:0]
	c.changed.Broadcast()
	return batch
}

func (c *Conn) stop(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.err = cmp.Or(c.err, err)
	c.changed.Broadcast()
}

// Close closes the connection once the queued bytes are sent. It does not wait for that.
func (c *Conn) Close() error {
	c.stop(net.ErrClosed)
	return nil
}

// NetConn returns the underlying connection.
func (c *Conn) NetConn() net.Conn { return c.Conn }
