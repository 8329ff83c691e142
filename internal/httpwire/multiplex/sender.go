package multiplex

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"runtime"
	"slices"
	"sync"
	"time"
)

// sender is the sending half of a connection. Goroutines append their frames to a queue, and the
// first of them becomes responsible for writing the whole queue with one system call.
type sender struct {
	conn net.Conn
	// limit is the timeout of each write.
	limit time.Duration
	// flushers tracks the goroutines that send has started.
	flushers sync.WaitGroup
	// announces sends the first bytes of a large write by themselves. On a slow link, a full TLS record takes
	// seconds, and the server starts its heartbeats only when it has read something.
	announces bool

	mu       sync.Mutex
	drained  sync.Cond // uses mu; signaled when the queue has been taken for writing
	queued   []byte    // guarded by mu
	spare    []byte    // guarded by mu
	flushing bool      // guarded by mu
	err      error     // guarded by mu
}

// maxQueued is the size above which the queue counts as full.
const maxQueued = 256 << 10

func newSender(conn net.Conn, limit time.Duration) *sender {
	l := &sender{conn: conn, limit: limit}
	l.drained.L = &l.mu
	return l
}

// queue appends a frame to the queue. The callback fill appends the payload, and may be nil if
// there is none. queue reports whether the caller has become responsible for flushing the queue. mu
// must be held.
func (l *sender) queue(id uint32, kind byte, fill func([]byte) []byte) (first bool) {
	start := len(l.queued)
	b := append(binary.BigEndian.AppendUint32(append(l.queued, 0, 0, 0, 0), id), kind)
	if fill != nil {
		b = fill(b)
	}
	binary.BigEndian.PutUint32(b[start:], uint32(len(b)-start-4))
	first, l.queued, l.flushing = !l.flushing, b, true
	return first
}

// offer queues a frame, unless the queue is full or the connection has failed. first reports
// whether the caller must flush.
func (l *sender) offer(id uint32, kind byte, fill func([]byte) []byte) (taken, first bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil || len(l.queued) > maxQueued {
		return false, false
	}
	return true, l.queue(id, kind, fill)
}

// send waits until the queue has space, and sends a frame. The caller sets the parameter alone if
// it expects no other frame soon, so that there is no point in waiting to combine writes.
func (l *sender) send(id uint32, kind byte, fill func([]byte) []byte, alone bool) error {
	room := maxQueued
	if kind == kindChunk {
		room = MaxBody // leave the rest of the queue for short responses
	}
	l.mu.Lock()
	for len(l.queued) > room && l.err == nil {
		l.drained.Wait()
	}
	err := l.err
	first := err == nil && l.queue(id, kind, fill)
	l.mu.Unlock()
	switch {
	case !first:
	case kind != kindAnswer: // the caller has more work to do, so it must not get stuck flushing for others
		l.flushers.Go(l.flush)
	case !alone || l.write():
		l.flush()
	}
	return err
}

// flush writes the queue until it is empty.
func (l *sender) flush() {
	for more := true; more; more = l.write() {
		runtime.Gosched() // let goroutines that are about to send join this write
	}
}

// write writes the queued frames, and reports whether the caller must continue to flush.
func (l *sender) write() (more bool) {
	l.mu.Lock()
	out := l.queued
	l.queued, l.spare = l.spare, nil
	l.drained.Broadcast()
	l.mu.Unlock()
	_ = l.conn.SetWriteDeadline(time.Now().Add(l.limit))
	rest := out
	if l.announces && len(out) > maxHead {
		_, _ = l.conn.Write(out[:frameHead]) // the next write fails too
		rest = out[frameHead:]
	}
	if _, err := l.conn.Write(rest); err != nil {
		l.fail(err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.spare, l.flushing = out[:0], len(l.queued) > 0 && l.err == nil
	return l.flushing
}

// fail records the first error and closes the connection.
func (l *sender) fail(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err == nil {
		l.err = err
		go func() { _ = l.conn.Close() }() // closing a TLS connection can block on the peer
	}
	l.drained.Broadcast()
}

// frameBuffered reports whether a whole frame is buffered, so that readFrame would not block.
func frameBuffered(r *bufio.Reader) bool {
	b, _ := r.Peek(r.Buffered())
	return len(b) >= frameHead && uint64(len(b)-4) >= uint64(binary.BigEndian.Uint32(b))
}

// readFrame reads one frame. It reuses the buffer passed as room for the payload if that buffer is
// large enough.
func readFrame(r *bufio.Reader, room []byte) (id uint32, kind byte, payload []byte, err error) {
	head, err := r.Peek(frameHead)
	if err != nil {
		return 0, 0, nil, err
	}
	size, id, kind := binary.BigEndian.Uint32(head), binary.BigEndian.Uint32(head[4:]), head[8]
	if size < frameHead-4 || size > maxFrame {
		return 0, 0, nil, errors.New("invalid frame size")
	}
	_, _ = r.Discard(frameHead) // cannot fail, because the bytes are buffered
	n := int(size - (frameHead - 4))
	payload = slices.Grow(room[:0], n)[:n]
	_, err = io.ReadFull(r, payload)
	return id, kind, payload, err
}
