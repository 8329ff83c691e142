package transport

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// Behind the introduction all bytes of a connection travel in records,
//
//	length (4) | checksum (4) | bytes
//
// when both sides know them. TCP's own checksum is weak, and whatever stands between two sites
// makes it anew; what was changed there would be stored and served. The checksum is a CRC32C of the length
// and the bytes that goes on from the record before, and the first from both introductions: so
// it vouches for all that was sent until then. A connection on which it does not fit ends, and
// what was under way is sent again like after any other end.
const (
	recordHead = 8
	maxRecord  = 64 << 10
	// smallRecord is up to where a record is copied behind its head, to be written in one piece.
	smallRecord = 16 << 10
	// firstRecords is what a reader has room for until it meets a longer record.
	firstRecords = 4 << 10
)

var errChanged = errors.New("bytes were changed on their way")

// recordSum gives the checksum of a record behind one whose checksum was last.
func recordSum(last uint32, length, b []byte) uint32 {
	return bytesutil.CRC32C(bytesutil.CRC32C(last, length), b)
}

// useRecords has the connection go on in records. Their checksums go on from those of both
// introductions. What is sent of a copy is left as it is: its chunks have checksums.
func (c *conn) useRecords(dialled, accepted uint32, dialler bool) {
	var b [8]byte
	binary.BigEndian.PutUint32(b[:], dialled)
	binary.BigEndian.PutUint32(b[4:], accepted)
	sum := bytesutil.CRC32C(0, b[:])
	if c.purpose != purposeCopy || dialler {
		c.out = &recordWriter{sum: sum}
	}
	if c.purpose != purposeCopy || !dialler {
		c.in = &recordReader{sum: sum}
	}
}

// recordWriter makes records. A write that its deadline has cut short goes on with the next,
// which must begin with the bytes that were not taken.
type recordWriter struct {
	sum  uint32
	head [recordHead]byte
	// Of the record under way: what the system has of its head, and what it lacks of its bytes.
	headed, left int
	scratch      []byte
}

// write writes b, and adds to taken what the system has taken, heads included.
func (r *recordWriter) write(nc net.Conn, b []byte, taken *atomic.Uint64) (done int, err error) {
	for done < len(b) && err == nil {
		if r.left == 0 {
			record := b[done:min(len(b), done+maxRecord)]
			binary.BigEndian.PutUint32(r.head[:], uint32(len(record)))
			r.sum = recordSum(r.sum, r.head[:4], record)
			binary.BigEndian.PutUint32(r.head[4:], r.sum)
			r.headed, r.left = 0, len(record)
		}
		head, bytes := r.head[r.headed:], b[done:min(len(b), done+r.left)]
		var n int
		switch {
		case len(head) == 0:
			n, err = nc.Write(bytes)
		case len(bytes) <= smallRecord:
			r.scratch = append(append(r.scratch[:0], head...), bytes...)
			n, err = nc.Write(r.scratch)
		default:
			var long int64
			long, err = (&net.Buffers{head, bytes}).WriteTo(nc)
			n = int(long)
		}
		taken.Add(uint64(max(n, 0)))
		ofHead := min(n, len(head))
		r.headed += ofHead
		r.left -= n - ofHead
		done += n - ofHead
	}
	return done, err
}

// recordReader takes records apart. It gives no byte before it has checked the record.
type recordReader struct {
	sum   uint32
	room  []byte // for what comes from the system
	buf   []byte // the part of room that was not looked at yet; more goes behind it
	plain []byte // the part of room that was checked, and not read yet
}

func (r *recordReader) read(nc net.Conn, b []byte) (int, error) {
	for len(r.plain) == 0 {
		size, err := r.next()
		if err != nil {
			return 0, err
		}
		if len(r.plain) > 0 {
			break
		}
		r.makeRoom(size)
		n, err := nc.Read(r.buf[len(r.buf):cap(r.buf)])
		r.buf = r.buf[:len(r.buf)+n]
		switch {
		case n > 0: // an error comes again
		case err == io.EOF && len(r.buf) > 0:
			return 0, io.ErrUnexpectedEOF
		case err != nil:
			return 0, err
		}
	}
	n := copy(b, r.plain)
	r.plain = r.plain[n:]
	return n, nil
}

// next makes the bytes of the next record plain if all of it is there. Otherwise it says how
// many bytes it takes with its head, as far as is known.
func (r *recordReader) next() (size int, err error) {
	if len(r.buf) < recordHead {
		return recordHead, nil
	}
	length := binary.BigEndian.Uint32(r.buf)
	if length == 0 || length > maxRecord {
		return 0, errChanged
	}
	size = recordHead + int(length)
	if len(r.buf) < size {
		return size, nil
	}
	bytes := r.buf[recordHead:size]
	if r.sum = recordSum(r.sum, r.buf[:4], bytes); r.sum != binary.BigEndian.Uint32(r.buf[4:]) {
		return 0, errChanged
	}
	r.plain, r.buf = bytes, r.buf[size:]
	return size, nil
}

// makeRoom sees to it that a record of that size fits behind the beginning of buf. Nothing is
// plain meanwhile, so what there is of the record may move.
func (r *recordReader) makeRoom(size int) {
	switch {
	case size > firstRecords && len(r.room) < recordHead+maxRecord:
		r.room = make([]byte, recordHead+maxRecord)
	case r.room == nil:
		r.room = make([]byte, firstRecords)
	case len(r.buf) > 0 && size <= cap(r.buf):
		return
	}
	r.buf = append(r.room[:0], r.buf...)
}
