package transport

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// If both sides support it, all data after the handshake is sent in records:
//
//	length (4) | checksum (4) | data
//
// TCP's own checksum is weak, and proxies between sites recompute it, so corruption in transit
// could otherwise be stored and served. The checksum is a CRC-32C of the length and the data. It
// continues from the previous record's checksum, and the first one continues from both greetings,
// so it covers everything sent so far. A mismatch closes the connection, and requests in flight are
// retried as after any other connection failure.
const (
	recordHead = 8
	maxRecord  = 64 << 10
	// smallRecord is the size up to which a record's data is copied after its header, so that both
	// go out in one write.
	smallRecord = 16 << 10
	// initialRecordBuffer is the size of a reader's buffer until it encounters a larger record.
	initialRecordBuffer = 4 << 10
)

var errCorruptInTransit = errors.New("data was corrupted in transit")

// recordSum returns the checksum of a record, given the checksum of the previous record.
func recordSum(last uint32, length, b []byte) uint32 {
	return bytesutil.CRC32C(bytesutil.CRC32C(last, length), b)
}

// useRecords switches c to checksummed records, seeded with the checksums of both greetings. The
// response stream of a state transfer does not use records, because its chunks have their own
// checksums.
func (c *conn) useRecords(dialled, accepted uint32, dialler bool) {
	var b [8]byte
	binary.BigEndian.PutUint32(b[:], dialled)
	binary.BigEndian.PutUint32(b[4:], accepted)
	sum := bytesutil.CRC32C(0, b[:])
	if c.purpose != purposeTransfer || dialler {
		c.out = &recordWriter{sum: sum}
	}
	if c.purpose != purposeTransfer || !dialler {
		c.in = &recordReader{sum: sum}
	}
}

// recordWriter splits data into records. If a deadline interrupts a write, the next write continues
// the same record, and must start with the bytes that were not written.
type recordWriter struct {
	sum  uint32
	head [recordHead]byte
	// For the current record, headWritten counts the header bytes already written, and left counts
	// the data bytes still to be written.
	headWritten, left int
	scratch           []byte
}

// write writes b as records. It increases the counter passed as taken by the number of bytes that
// the kernel accepted, including record headers.
func (r *recordWriter) write(nc net.Conn, b []byte, taken *atomic.Uint64) (done int, err error) {
	for done < len(b) && err == nil {
		if r.left == 0 {
			record := b[done:min(len(b), done+maxRecord)]
			binary.BigEndian.PutUint32(r.head[:], uint32(len(record)))
			r.sum = recordSum(r.sum, r.head[:4], record)
			binary.BigEndian.PutUint32(r.head[4:], r.sum)
			r.headWritten, r.left = 0, len(record)
		}
		head, bytes := r.head[r.headWritten:], b[done:min(len(b), done+r.left)]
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
		r.headWritten += ofHead
		r.left -= n - ofHead
		done += n - ofHead
	}
	return done, err
}

// recordReader reads records. It returns a record's data only after verifying its checksum.
type recordReader struct {
	sum   uint32
	room  []byte // the whole read buffer
	buf   []byte // the part of the read buffer that is not parsed yet; new data is appended
	plain []byte // the part of the read buffer that is verified but not returned yet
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
		case n > 0: // any error will recur on the next read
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

// next verifies the next record and moves its data to r.plain, if the record is completely
// buffered. It returns the record's size including the header, or just the header size if the
// length is not known yet.
func (r *recordReader) next() (size int, err error) {
	if len(r.buf) < recordHead {
		return recordHead, nil
	}
	length := binary.BigEndian.Uint32(r.buf)
	if length == 0 || length > maxRecord {
		return 0, errCorruptInTransit
	}
	size = recordHead + int(length)
	if len(r.buf) < size {
		return size, nil
	}
	bytes := r.buf[recordHead:size]
	r.sum = recordSum(r.sum, r.buf[:4], bytes)
	if r.sum != binary.BigEndian.Uint32(r.buf[4:]) {
		return 0, errCorruptInTransit
	}
	r.plain, r.buf = bytes, r.buf[size:]
	return size, nil
}

// makeRoom ensures that r.buf has capacity for a record of the given size. r.plain must be empty,
// because the buffered data may be moved.
func (r *recordReader) makeRoom(size int) {
	switch {
	case size > initialRecordBuffer && len(r.room) < recordHead+maxRecord:
		r.room = make([]byte, recordHead+maxRecord)
	case r.room == nil:
		r.room = make([]byte, initialRecordBuffer)
	case len(r.buf) > 0 && size <= cap(r.buf):
		return
	}
	r.buf = append(r.room[:0], r.buf...)
}
