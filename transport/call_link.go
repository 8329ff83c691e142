package transport

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// After the handshake, a call connection carries frames in both directions:
//
//	length of the body (4) | kind (1) | method (1) | id (8) | body
//
// The body of a request starts with the caller's timeout in milliseconds (4 bytes), where 0 means
// no timeout.
const (
	frameHeader    = 14
	requestHeader  = frameHeader + 4
	kindOffset     = 4
	maxCall        = 64 << 20  // maximum size of a request or response
	bufferLimit    = 1 << 20   // senders block while more than this is unsent
	keepBuffer     = 256 << 10 // larger write buffers are not reused
	readBufferSize = 32 << 10
)

type frameKind uint8

const (
	frameVoid     frameKind = 0 // withdrawn before sending; ignored
	frameRequest  frameKind = 1
	frameResponse frameKind = 2
	frameError    frameKind = 3
	frameCancel   frameKind = 4
	framePing     frameKind = 5
	framePong     frameKind = 6
)

type frame struct {
	kind   frameKind
	method uint8
	id     uint64
	body   []byte // owned by the receiver of the frame
}

var (
	errLinkGone   = errors.New("connection is closed")
	errSilent     = errors.New("peer does not respond")
	errIdle       = errors.New("connection was idle")
	errTooLarge   = fmt.Errorf("message exceeds %d MiB", maxCall>>20)
	errDisconnect = errors.New("connection lost")
)

// link is a connection that carries frames. Any number of goroutines append frames to one buffer,
// and a single writer goroutine passes the buffer to the kernel. Both sides send pings, so each
// side receives data at least once per ping interval, even while it is sending bulk data itself. On
// a quiet link (see raft_quiet.go), calls and their responses replace most pings, and a connection
// without calls omits them as well.
type link struct {
	*conn
	epoch time.Time // base time for ping timestamps
	bulk  bool      // this side sends large requests to another site; see bulkRequest

	reads     atomic.Uint64 // number of reads that returned data
	receiving atomic.Bool   // the body of a frame is arriving
	wake      chan struct{} // tells the writer that buf is no longer empty

	mu       sync.Mutex  // guards the fields below
	buf      []byte      // frames not yet taken by the writer
	spare    []byte      // second buffer; nil while the writer is using it
	buffered int         // number of frames in buf
	calling  bool        // a request or response was put since the last ping was due
	pinged   time.Time   // when the last ping was put
	base     uint64      // stream offset of buf[0]
	room     wake.Signal // notified when the writer empties buf
	err      error       // why the link failed; once set, put fails
	maySent  uint64      // after failure: frames ending beyond this offset were not sent
}

func newLink(c *conn) *link {
	return &link{conn: c, epoch: time.Now(), wake: make(chan struct{}, 1)}
}

// put appends a frame to the buffer and returns its start and end offsets in the stream. It blocks
// while the buffer exceeds bufferLimit. The caller holds l.mu, which put releases while it blocks.
func (l *link) put(ctx context.Context, kind frameKind, method uint8, id uint64, wait uint32, body []byte) (start, end uint64, err error) {
	for l.err == nil && len(l.buf) > bufferLimit {
		room := l.room.Wait()
		l.mu.Unlock()
		select {
		case <-room:
		case <-l.done:
		case <-ctx.Done():
			err = ctx.Err()
		}
		l.mu.Lock()
		if err != nil {
			return 0, 0, err
		}
	}
	if l.err != nil {
		return 0, 0, l.err
	}
	if len(l.buf) == 0 {
		wake.TrySend(l.wake, struct{}{})
	}
	start = l.base + uint64(len(l.buf))
	n := len(body)
	if kind == frameRequest {
		n += 4
	}
	b := binary.BigEndian.AppendUint32(l.buf, uint32(n))
	b = append(b, byte(kind), method)
	b = binary.BigEndian.AppendUint64(b, id)
	if kind == frameRequest {
		b = binary.BigEndian.AppendUint32(b, wait)
	}
	l.buf = bytesutil.AppendLarge(b, body)
	l.buffered++
	l.calling = l.calling || kind == frameRequest || kind == frameResponse
	return start, l.base + uint64(len(l.buf)), nil
}

// withdraw turns the frame at the given stream offset into a frameVoid, unless the writer has
// already taken it. It reports whether the frame was withdrawn. The caller holds l.mu.
func (l *link) withdraw(start uint64) bool {
	if start < l.base {
		return false
	}
	l.buf[start-l.base+kindOffset] = byte(frameVoid)
	return true
}

// writeLoop writes buffered frames and pings until the link fails. It calls onTick at every ping
// interval, which reports whether no call is in progress. It stops if onTick returns an error.
func (l *link) writeLoop(onTick func() (unused bool, err error)) error {
	ticker := time.NewTicker(l.t.cfg.PingInterval)
	defer ticker.Stop()
	// Count silence in ticks rather than elapsed time. After the process was suspended, the reader
	// then has a chance to run before the peer is declared dead.
	var silent int
	var heard uint64
	var resting bool // the last ping was omitted because the connection was unused
	var crowded int  // number of further writes that expect concurrent callers

	if l.shaper != nil && l.dialed {
		l.ping() // replaces the handshake's estimate of the round-trip time
	}
	for {
		select {
		case <-l.done:
			return net.ErrClosed
		case <-l.wake:
		case <-ticker.C:
			if now := l.reads.Load(); now != heard {
				heard, silent = now, 0
			} else if !resting {
				silent++
			}
			if silent >= int(l.deadAfter()/l.t.cfg.PingInterval) {
				return errSilent
			}

			unused, err := onTick()
			if err != nil {
				return err
			}
			unused = unused && !l.receiving.Load()
			skip := l.skipPing(unused) && silent == 0
			resting = skip && unused
			if !skip {
				l.ping()
			}
		}

		if crowded > 0 {
			crowded--
			// Let runnable callers add their frames to this write. With sixteen callers, that saves
			// two out of three writes. With a single caller it would only wake another thread.
			runtime.Gosched()
		}
		frames, err := l.writeBuffered()
		if err != nil {
			return err
		}
		if frames > 1 {
			crowded = 8
		}
	}
}

// deadAfter returns how long the peer may be silent.
func (l *link) deadAfter() time.Duration { return l.t.cfg.DeadAfter + l.peer.roundTrip() }

// writeBuffered writes all buffered frames and returns how many there were.
func (l *link) writeBuffered() (frames int, err error) {
	l.mu.Lock()
	if err := l.err; err != nil { // callers are told that these frames were not sent
		l.mu.Unlock()
		return 0, err
	}
	b, frames := l.buf, l.buffered
	l.buf, l.spare, l.buffered = l.spare, nil, 0
	l.base += uint64(len(b))
	l.room.Notify()
	l.mu.Unlock()

	n, err := l.flush(b)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil && l.err == nil {
		l.err = err
		l.maySent = l.base - uint64(len(b)-n)
	}
	if cap(b) <= keepBuffer {
		l.spare = b[:0]
	}
	return frames, err
}

// flush writes b, and fails if the kernel accepts nothing for DeadAfter. For a peer at another
// site, acknowledged bytes also count as progress, since the kernel may accept nothing for several
// round trips.
func (l *link) flush(b []byte) (done int, err error) {
	if l.bulk {
		return l.writeBulk(b, l.deadAfter())
	}
	if l.shaper != nil {
		return writeWithProgress(l.conn, b, l.deadAfter())
	}
	for done < len(b) {
		if err := l.SetWriteDeadline(time.Now().Add(l.deadAfter())); err != nil {
			return done, err
		}
		n, err := l.Write(b[done:min(len(b), done+keepBuffer)])
		done += n
		if err != nil {
			return done, err
		}
	}
	return done, nil
}

// fail closes the link. It records err as the cause unless the link has already failed.
func (l *link) fail(err error) {
	l.mu.Lock()
	if l.err == nil {
		l.err = err
		l.maySent = l.base // frames that the writer has taken may have been sent
	}
	l.mu.Unlock()
	l.Close()
}

// skipPing is called whenever a ping is due. It reports whether a quiet link can do without it,
// because calls have shown that the connection works, or because nothing depends on that now.
func (l *link) skipPing(unused bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	calling := l.calling
	l.calling = false
	return (calling || unused) && l.peer.quiet.skips(l.pinged)
}

func (l *link) ping() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pinged = time.Now()
	if len(l.buf) <= bufferLimit { // a full buffer shows liveness without a ping
		_, _, _ = l.put(context.Background(), framePing, 0, uint64(time.Since(l.epoch)), 0, nil)
	}
}

// handleControl handles ping, pong and void frames, and reports whether f was one of them.
func (l *link) handleControl(f frame) bool {
	switch f.kind {
	case framePing:
		l.mu.Lock()
		if len(l.buf) <= bufferLimit {
			_, _, _ = l.put(context.Background(), framePong, 0, f.id, 0, nil)
		}
		l.mu.Unlock()
	case framePong:
		if rtt := time.Since(l.epoch) - time.Duration(f.id); rtt > 0 && !l.bulk { // there, pings wait behind requests
			l.peer.recordPing(rtt)
		}
	case frameVoid:
	default:
		return false
	}
	return true
}

// readFrames calls fn for each frame other than control frames, until the connection closes or fn
// returns an error.
func (l *link) readFrames(fn func(frame) error) error {
	r := bufio.NewReaderSize(countReads{l}, readBufferSize)
	var h [frameHeader]byte
	for {
		if _, err := io.ReadFull(r, h[:]); err != nil {
			return err
		}
		n := binary.BigEndian.Uint32(h[:])
		f := frame{kind: frameKind(h[kindOffset]), method: h[kindOffset+1], id: binary.BigEndian.Uint64(h[kindOffset+2:])}
		if n > maxCall+4 {
			return fmt.Errorf("frame of %d bytes: %w", n, errTooLarge)
		}
		if n > 0 {
			f.body = make([]byte, n)
			l.receiving.Store(true)
			if _, err := io.ReadFull(r, f.body); err != nil {
				return err
			}
			l.receiving.Store(false)
		}
		if l.handleControl(f) {
			continue
		}
		if err := fn(f); err != nil {
			return err
		}
	}
}

// countReads reads from a link and counts the successful reads, which writeLoop uses to detect
// silence.
type countReads struct{ l *link }

func (c countReads) Read(b []byte) (int, error) {
	n, err := c.l.conn.Read(b)
	if n > 0 {
		c.l.reads.Add(1)
	}
	return n, err
}
