package transport

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// After the handshake, an edge link carries frames:
//
//	kind (1) | method (1) | call ID (uvarint) | length (uvarint) | body
//
// The header is small, because an idle link carries little else.
type edgeFrame struct {
	kind, method uint8
	id           uint64
	body         []byte
	whole        bool // tells send not to divide the frame
}

// The kinds of frames.
const (
	edgeRequest uint8 = 1 + iota
	edgeResponse
	edgeError
	edgePing // asks for an edgeAlive frame
	edgeAlive
	edgePart    // holds the next bytes of a body; see edge_parts.go
	edgeConfirm // holds, in place of a call ID, the number of parts that have arrived since the last one
	edgeDiscard // withdraws the parts of a call
	edgeReplace // asks the edge to replace the link; earlier releases ignore it
	// edgeCompressed is a flag that is set in the kind if the body is a DEFLATE stream.
	edgeCompressed uint8 = 0x80
)

// send sends a frame, compressed and in parts where that helps. sent is false if the frame certainly
// does not reach the peer.
func (l *EdgeLink) send(ctx context.Context, f edgeFrame) (sent bool, err error) {
	if len(f.body) > maxCall {
		return false, errTooLarge
	}
	if l.compress && len(f.body) >= minCompressSize {
		if small := bytesutil.Deflate(f.body); float64(len(small)) <= maxCompressedRatio*float64(len(f.body)) {
			f.kind, f.body = f.kind|edgeCompressed, small
		}
	}
	if l.inParts && !f.whole && len(f.body) > minPartsUnderWay*edgePartSize {
		return l.sendInParts(ctx, f)
	}
	return l.sendWhole(ctx, f)
}

// sendWhole writes a frame. sent is false if none of it was written. If ctx is done once writing has
// begun, it continues, because half a frame would break the link.
func (l *EdgeLink) sendWhole(ctx context.Context, f edgeFrame) (sent bool, err error) {
	b := append(make([]byte, 0, 2+2*binary.MaxVarintLen64+len(f.body)), f.kind, f.method)
	b = binary.AppendUvarint(binary.AppendUvarint(b, f.id), uint64(len(f.body)))
	b = append(b, f.body...)
	select {
	case l.writing <- struct{}{}:
		defer func() { <-l.writing }()
	case <-ctx.Done():
		return false, ctx.Err()
	case <-l.ctx.Done():
	}
	if err := l.Err(); err != nil {
		return false, err
	}
	if err := l.write(b); err != nil {
		l.fail(err)
		return true, l.Err()
	}
	return true, nil
}

// edgeFirstWrite is the size of the first write of a frame to another site. With TLS it is a record of
// its own, so the peer soon learns that a large frame is arriving. It fits in one packet.
const edgeFirstWrite = 1 << 10

// write writes b to the connection, at no more than the link's rate limit unless b is small.
func (l *EdgeLink) write(b []byte) (err error) {
	paced := l.limit != nil && len(b) >= minCompressSize
	for first := l.compress; len(b) > 0 && err == nil; first = false {
		n := len(b)
		if first {
			n = min(n, edgeFirstWrite)
		}
		if paced {
			n = min(n, l.limit.Burst(), max(int(l.limit.Limit())/4, 1))
			if err := l.limit.WaitN(l.ctx, n); err != nil {
				return err
			}
		}
		if l.out != nil {
			_, err = l.out.write(l.conn, b[:n], &l.written)
		} else {
			_, err = l.conn.Write(b[:n])
		}
		l.lastSent.Store(int64(time.Since(l.opened)))
		b = b[n:]
	}
	return err
}

// edgeReader reads the frames of a link.
type edgeReader struct {
	l       *EdgeLink
	buf     *bufio.Reader
	records *recordReader // nil on an encrypted connection
	// began is when the current frame began to arrive, as a time since the link was opened. It is
	// negative between frames.
	began time.Duration
	// parts holds the beginnings of bodies by call ID, and partBytes is their total size.
	parts     map[uint64][]byte
	partBytes int
}

// edgeReadBuffer is the size of a link's read buffer. It is small because a member may have
// thousands of links, and larger frames are read past it.
const edgeReadBuffer = 512

// Read implements io.Reader for r.buf.
func (r *edgeReader) Read(b []byte) (n int, err error) {
	l := r.l
	if l.accepted {
		if err := l.conn.SetReadDeadline(time.Now().Add(edgeAbandonedAfter)); err != nil {
			return 0, err
		}
	}
	if r.records != nil {
		return r.records.read(notingConn{l.conn, r}, b)
	}
	return notingConn{l.conn, r}.Read(b)
}

// notingConn tells a reader about bytes as they arrive, before a whole record has been verified.
type notingConn struct {
	net.Conn
	r *edgeReader
}

func (c notingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.r.arrived()
	}
	return n, err
}

// arrived notes that bytes have arrived. While a frame takes long to arrive, its sender cannot get
// a ping through, so arrived tells the sender that the link is alive.
func (r *edgeReader) arrived() {
	l := r.l
	now := time.Since(l.opened)
	l.lastHeard.Store(int64(now))
	if r.began < 0 {
		r.began = now
	}
	if now-max(r.began, time.Duration(l.lastSent.Load())) > edgeSlowFrame {
		l.signal(edgeAlive)
	}
}

// next returns the next frame whose body is complete.
func (r *edgeReader) next() (f edgeFrame, err error) {
	for complete := false; !complete && err == nil; {
		if f, err = r.readFrame(); err == nil {
			complete, err = r.assemble(&f)
		}
	}
	if err == nil && f.kind&edgeCompressed != 0 {
		f.kind &^= edgeCompressed
		f.body, err = bytesutil.Inflate(f.body, maxCall)
	}
	return f, err
}

func (r *edgeReader) readFrame() (f edgeFrame, err error) {
	var head [2]byte
	if _, err := io.ReadFull(r.buf, head[:]); err != nil {
		return f, err
	}
	f.kind, f.method = head[0], head[1]
	if f.id, err = binary.ReadUvarint(r.buf); err != nil {
		return f, err
	}
	size, err := binary.ReadUvarint(r.buf)
	if err != nil {
		return f, err
	}
	if size > maxCall {
		return f, errTooLarge
	}
	r.l.receiving.Store(true)
	// Grow the buffer as the data arrives, so that a false length costs no memory.
	body := bytes.NewBuffer(make([]byte, 0, min(size, maxRecord)+bytes.MinRead))
	if _, err := io.CopyN(body, r.buf, int64(size)); err != nil {
		return f, err
	}
	f.body, r.began = body.Bytes(), -1
	r.l.receiving.Store(false)
	return f, nil
}
