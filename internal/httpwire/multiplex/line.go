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

// line is the sending half of a connection. Senders queue their frames, and the first of them sees to
// it that the queue is written, with one system call.
type line struct {
	conn net.Conn
	// limit is how long the other side may take over one write.
	limit time.Duration
	// flushers are the goroutines that send has started.
	flushers sync.WaitGroup

	mu       sync.Mutex
	drained  sync.Cond // of mu: the queue was taken
	queued   []byte    // guarded by mu
	spare    []byte    // guarded by mu
	flushing bool      // guarded by mu
	err      error     // guarded by mu
}

// mostQueued is the size from which the queue is full.
const mostQueued = 256 << 10

func newLine(conn net.Conn, limit time.Duration) *line {
	l := &line{conn: conn, limit: limit}
	l.drained.L = &l.mu
	return l
}

// queue appends a frame with the payload of fill, and reports whether the caller must flush. Called
// with mu held.
func (l *line) queue(id uint32, kind byte, fill func([]byte) []byte) (first bool) {
	start := len(l.queued)
	b := append(binary.BigEndian.AppendUint32(append(l.queued, 0, 0, 0, 0), id), kind)
	if fill != nil {
		b = fill(b)
	}
	binary.BigEndian.PutUint32(b[start:], uint32(len(b)-start-4))
	first, l.queued, l.flushing = !l.flushing, b, true
	return first
}

// offer queues a frame, unless the queue is full or the line broken.
func (l *line) offer(id uint32, kind byte, fill func([]byte) []byte) (taken, first bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil || len(l.queued) > mostQueued {
		return false, false
	}
	return true, l.queue(id, kind, fill)
}

// send waits for room in the queue, and sends a frame. alone says that no other is about to follow.
func (l *line) send(id uint32, kind byte, fill func([]byte) []byte, alone bool) error {
	room := mostQueued
	if kind == kindPiece {
		room = MaxBody // the rest is for short answers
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
	case kind != kindAnswer: // the sender has more to do than to write for others
		l.flushers.Go(l.flush)
	case !alone || l.write():
		l.flush()
	}
	return err
}

// flush writes the queue until it is empty.
func (l *line) flush() {
	for more := true; more; more = l.write() {
		runtime.Gosched() // goroutines that are about to send join this write
	}
}

// write writes what is queued, and reports whether the caller must go on flushing.
func (l *line) write() (more bool) {
	l.mu.Lock()
	out := l.queued
	l.queued, l.spare = l.spare, nil
	l.drained.Broadcast()
	l.mu.Unlock()
	_ = l.conn.SetWriteDeadline(time.Now().Add(l.limit))
	if _, err := l.conn.Write(out); err != nil {
		l.fail(err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.spare, l.flushing = out[:0], len(l.queued) > 0 && l.err == nil
	return l.flushing
}

// fail ends the line.
func (l *line) fail(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err == nil {
		l.err = err
		go func() { _ = l.conn.Close() }() // with TLS that waits for the other side
	}
	l.drained.Broadcast()
}

// frameBuffered reports whether readFrame would not wait.
func frameBuffered(r *bufio.Reader) bool {
	b, _ := r.Peek(r.Buffered())
	return len(b) >= frameHead && uint64(len(b)-4) >= uint64(binary.BigEndian.Uint32(b))
}

// readFrame reads a frame. The payload is in room if it fits there.
func readFrame(r *bufio.Reader, room []byte) (id uint32, kind byte, payload []byte, err error) {
	head, err := r.Peek(frameHead)
	if err != nil {
		return 0, 0, nil, err
	}
	size, id, kind := binary.BigEndian.Uint32(head), binary.BigEndian.Uint32(head[4:]), head[8]
	if size < frameHead-4 || size > maxFrame {
		return 0, 0, nil, errors.New("a frame of an impossible size")
	}
	_, _ = r.Discard(frameHead) // it is buffered
	n := int(size - (frameHead - 4))
	payload = slices.Grow(room[:0], n)[:n]
	_, err = io.ReadFull(r, payload)
	return id, kind, payload, err
}
