package transport

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
)

// An entry cannot be split across requests, so a link that breaks regularly might never carry a large
// one. A node therefore keeps the part that it has received of a large request from another site. The
// sender's next large request starts with raftAskReceived, which has no body. The response is
//
//	length of the part (4) | SHA-256 of the part
//
// If the body of the request starts with the same bytes, the sender sends raftContinue, which has no
// body and no response, and then the request's usual header and only the rest of its body. Raft thus
// receives exactly the request that the sender has encoded, whatever request the part came from.

// minResumable is the size of the smallest body that can be continued.
const minResumable = 16 << 10

// arrival is the body of a request that is still arriving, or whose connection has broken.
type arrival struct {
	body     []byte
	received atomic.Int64 // the length of the part of body that has been read, and no longer changes
}

// part returns the bytes that have arrived. The receiver may be nil.
func (a *arrival) part() []byte {
	if a == nil {
		return nil
	}
	return a.body[:a.received.Load()]
}

// receivedPart is the response to raftAskReceived.
type receivedPart [4 + sha256.Size]byte

func describePart(part []byte) (p receivedPart) {
	sum := sha256.Sum256(part)
	binary.BigEndian.PutUint32(p[:], uint32(len(part)))
	copy(p[4:], sum[:])
	return p
}

// readBody fills body with the bytes in start, followed by bytes from r. It publishes its progress at
// once, because the sender may notice a broken connection long before this node does.
func (t *Transport) readBody(c *conn, r io.Reader, body, start []byte) error {
	if len(start) > len(body) {
		return fmt.Errorf("%w: it continues after %d of %d bytes", errMessage, len(start), len(body))
	}
	done := copy(body, start)
	if len(body) < minResumable || !c.peer.otherSite.Load() {
		_, err := io.ReadFull(r, body[done:])
		return err
	}
	a := &arrival{body: body}
	a.received.Store(int64(done))
	t.arriving.Store(a)
	for done < len(body) {
		n, err := io.ReadAtLeast(r, body[done:], 1)
		if err != nil {
			return err
		}
		done += n
		a.received.Store(int64(done))
	}
	t.arriving.CompareAndSwap(a, nil)
	return nil
}

// offerPart responds to raftAskReceived, and returns the part that it has described.
func (t *Transport) offerPart(c *conn) ([]byte, error) {
	part := t.arriving.Load().part()
	described := describePart(part)
	_, err := writeWithProgress(c, described[:], c.timeout())
	return part, err
}

// resume is like write for a request with entries, but omits the part that the peer has already.
func (rc *raftConn) resume(b []byte, size int) error {
	idle := rc.stallLimit(int64(size))
	if _, err := writeWithProgress(rc.conn, emptyFrame(raftAskReceived), idle); err != nil {
		return err
	}
	var theirs receivedPart
	rc.responses.size = int64(size)
	if _, err := io.ReadFull(rc.r, theirs[:]); err != nil {
		return err
	}
	frame := rc.joinInserts(b, size)
	header, body := frame[:raftHeader], frame[raftHeader:]
	if n := binary.BigEndian.Uint32(theirs[:]); n <= uint32(len(body)) && describePart(body[:n]) == theirs {
		header, body = slices.Concat(emptyFrame(raftContinue), header), body[n:]
	}
	_, err := rc.writeBulk(header, idle)
	if err == nil {
		_, err = rc.writeBulk(body, idle)
	}
	return err
}

// joinInserts returns the whole frame for a result of encode.
func (rc *raftConn) joinInserts(b []byte, size int) []byte {
	frame, done := make([]byte, 0, size), 0
	for _, in := range rc.inserts {
		frame, done = append(append(frame, b[done:in.at]...), in.data...), in.at
	}
	clear(rc.inserts) // do not retain the data until the next request
	return append(frame, b[done:]...)
}

func emptyFrame(kind raftKind) []byte { return []byte{raftHeader - 1: byte(kind)} }
