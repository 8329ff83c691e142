package transport

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// A state transfer connection carries one request (a 4-byte length, then the request) followed by
// the response stream, which is split into chunks:
//
//	kind (1) | length of the body (3) | CRC-32C of the other fields (4) | body
//
// The sender decides for each chunk whether to compress it. The checksum covers the bytes as sent,
// so corrupt data never reaches the decompressor.
const (
	chunkHeader = 8
	// chunkSize is the maximum size of a chunk's body, both before and after compression. It bounds
	// the receiver's allocations regardless of what the peer sends. Smaller chunks are slower over
	// loopback, and larger ones are no faster.
	chunkSize          = 256 << 10
	maxTransferRequest = 1 << 20
	endSize            = 8
)

// chunkKind identifies the contents of a chunk's body.
type chunkKind uint8

const (
	chunkPlain chunkKind = 1 // stream data
	chunkZstd  chunkKind = 2 // stream data, as one zstd frame
	chunkAlive chunkKind = 3 // empty keep-alive; the sender has no data yet
	chunkEnd   chunkKind = 4 // total length of the stream (8 bytes); last chunk
	chunkError chunkKind = 5 // the error that aborted the stream; last chunk
)

// Errors for a state transfer that stops early. All data that was read before such an error has
// passed its checksum.
var (
	// ErrCorrupt means that the stream is malformed or does not match its checksum.
	ErrCorrupt = errors.New("state transfer is corrupt")
	// ErrCutOff means that the connection broke.
	ErrCutOff = errors.New("state transfer was interrupted")
	// ErrIdle means that the transfer made no progress for Config.IdleTimeout.
	ErrIdle = errors.New("state transfer was idle")
)

// finishChunk fills in the header, which occupies the first chunkHeader bytes of chunk.
func finishChunk(chunk []byte, kind chunkKind) {
	binary.BigEndian.PutUint32(chunk, uint32(kind)<<24|uint32(len(chunk)-chunkHeader))
	binary.BigEndian.PutUint32(chunk[4:], chunkSum(chunk[:4], chunk[chunkHeader:]))
}

func chunkSum(head, body []byte) uint32 {
	return bytesutil.CRC32C(bytesutil.CRC32C(0, head), body)
}

// FetchTransfer requests a state transfer from the node with the given server ID. It returns once the
// first data has arrived, or with the error of the peer's handler, which keeps its error code.
//
// The reader returns only data that has passed its checksum, and returns io.EOF only after the
// complete stream. Otherwise it fails with ErrCorrupt, ErrCutOff, ErrIdle or the error of the
// peer's handler. Canceling ctx aborts the transfer. The caller must close the reader, and may do
// so at any time.
func (t *Transport) FetchTransfer(ctx context.Context, to string, req []byte) (io.ReadCloser, error) {
	c, err := t.dialPeer(ctx, purposeTransfer, to)
	if err != nil {
		return nil, t.orStopping(err)
	}
	return t.fetch(ctx, c, req)
}

// FetchTransferAddr is like FetchTransfer, but requests the transfer from whichever node of this cluster
// listens at addr.
func (t *Transport) FetchTransferAddr(ctx context.Context, addr string, req []byte) (io.ReadCloser, error) {
	c, err := t.dial(ctx, purposeTransfer, "", addr)
	if err != nil {
		return nil, t.orStopping(err)
	}
	return t.fetch(ctx, c, req)
}

func (t *Transport) orStopping(err error) error {
	if t.ctx.Err() != nil {
		return command.ErrStopping
	}
	return err
}

func (t *Transport) fetch(ctx context.Context, c *conn, req []byte) (io.ReadCloser, error) {
	if len(req) > maxTransferRequest {
		c.Close()
		return nil, fmt.Errorf("state transfer request of %d bytes is too large", len(req))
	}
	s := &transferReader{c: c, ctx: ctx, count: transferMeter{&c.peer.transfers.received, &t.transfers.received}}
	s.count.begin()
	s.end = sync.OnceFunc(s.count.end)
	s.stop = context.AfterFunc(ctx, func() { c.Close() })
	b := binary.BigEndian.AppendUint32(make([]byte, 0, 4+len(req)), uint32(len(req)))
	_, err := writeWithProgress(c, append(b, req...), t.cfg.IdleTimeout)
	if err == nil {
		err = s.next()
	}
	if err != nil && err != io.EOF {
		s.Close()
		return nil, s.wrapError(err)
	}
	s.err = err
	return s, nil
}

// transferReader is the receiving side of a state transfer.
type transferReader struct {
	c     *conn
	ctx   context.Context
	stop  func() bool
	count transferMeter
	end   func() // calls count.end at most once

	chunk []byte // verified data that has not been read yet
	body  []byte // buffer for a chunk's body as received
	plain []byte // buffer for a decompressed chunk
	zstd  *zstd.Decoder
	total uint64 // stream bytes verified so far
	err   error  // returned once chunk is drained
}

// Read implements io.Reader.
func (s *transferReader) Read(b []byte) (int, error) {
	for len(s.chunk) == 0 {
		if s.err != nil {
			return 0, s.err
		}
		if err := s.next(); err != nil {
			s.err = s.wrapError(err)
		}
	}
	n := copy(b, s.chunk)
	s.chunk = s.chunk[n:]
	return n, nil
}

// Close implements io.Closer.
func (s *transferReader) Close() error {
	s.stop()
	s.end()
	return s.c.Close()
}

// wrapError converts the error that stopped the stream into the error for the caller.
func (s *transferReader) wrapError(err error) error {
	switch {
	case err == io.EOF || errors.As(err, new(*command.Error)):
		return err
	case s.c.t.ctx.Err() != nil:
		return command.ErrStopping
	case s.ctx.Err() != nil:
		err = s.ctx.Err()
	case !errors.Is(err, ErrCorrupt):
		err = wrapStreamError(s.c, s.total, err)
	}
	return fmt.Errorf("receive from %s: %w", s.c.remote.Name, err)
}

// wrapStreamError wraps a network error as ErrIdle (for a timeout) or ErrCutOff (for any other
// error), and adds the number of bytes transferred.
func wrapStreamError(c *conn, bytes uint64, err error) error {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("%w for %v after %d bytes: %w", ErrIdle, c.t.cfg.IdleTimeout, bytes, err)
	}
	return fmt.Errorf("%w after %d bytes: %w", ErrCutOff, bytes, err)
}

// next reads chunks until one contains stream data, and stores that data in s.chunk. It returns
// io.EOF when it reads a valid end chunk.
func (s *transferReader) next() error {
	for len(s.chunk) == 0 {
		kind, body, err := s.receive()
		if err != nil {
			return err
		}
		switch kind {
		case chunkPlain:
			s.chunk = body
		case chunkZstd:
			if s.chunk, err = s.decompress(body); err != nil {
				return fmt.Errorf("%w: after %d bytes: %w", ErrCorrupt, s.total, err)
			}
		case chunkAlive:
			continue
		case chunkEnd:
			if len(body) != endSize || binary.BigEndian.Uint64(body) != s.total {
				return fmt.Errorf("%w: its length of %d bytes does not match the sender's", ErrCorrupt, s.total)
			}
			return io.EOF
		case chunkError:
			return decodePeerError(s.c.remote, body)
		default:
			return fmt.Errorf("%w: chunk of unknown kind %d after %d bytes", ErrCorrupt, kind, s.total)
		}
		if len(s.chunk) == 0 {
			return fmt.Errorf("%w: empty chunk after %d bytes", ErrCorrupt, s.total)
		}
	}
	s.total += uint64(len(s.chunk))
	s.count.payload(len(s.chunk))
	return nil
}

// receive reads one chunk and verifies its checksum. The returned body is valid until the next
// call.
func (s *transferReader) receive() (chunkKind, []byte, error) {
	var h [chunkHeader]byte
	if err := s.fill(h[:]); err != nil {
		return 0, nil, err
	}
	head := binary.BigEndian.Uint32(h[:])
	kind, n := chunkKind(head>>24), int(head&0xFFFFFF)
	if n > chunkSize {
		return 0, nil, fmt.Errorf("%w: chunk of %d bytes", ErrCorrupt, n)
	}
	if s.body == nil && n > 0 {
		s.body = make([]byte, chunkSize)
	}
	body := s.body[:n]
	if err := s.fill(body); err != nil {
		return 0, nil, err
	}
	if chunkSum(h[:4], body) != binary.BigEndian.Uint32(h[4:]) {
		return 0, nil, fmt.Errorf("%w: wrong checksum after %d bytes", ErrCorrupt, s.total)
	}
	return kind, body, nil
}

// fill reads exactly len(b) bytes from the connection. Each read may take up to Config.IdleTimeout.
func (s *transferReader) fill(b []byte) error {
	n, err := io.ReadFull(idleReader{s.c}, b)
	s.count.wire(n)
	if err == io.EOF {
		return io.ErrUnexpectedEOF // a complete stream has an end chunk before EOF
	}
	return err
}

// decompress decompresses the body of a chunk. It never allocates more than chunkSize for the
// result, whatever size the body claims to have.
func (s *transferReader) decompress(body []byte) ([]byte, error) {
	if s.zstd == nil {
		// A decoder with concurrency 1 and no input stream starts no goroutines, so it does not
		// need to be closed.
		d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
			zstd.WithDecoderMaxMemory(chunkSize), zstd.WithDecodeAllCapLimit(true))
		if err != nil {
			return nil, err
		}
		s.zstd, s.plain = d, make([]byte, 0, chunkSize)
	}
	return s.zstd.DecodeAll(body, s.plain)
}

// idleReader applies Config.IdleTimeout to each read from a connection.
type idleReader struct{ c *conn }

func (r idleReader) Read(b []byte) (int, error) {
	if err := r.c.SetReadDeadline(time.Now().Add(r.c.t.cfg.IdleTimeout)); err != nil {
		return 0, err
	}
	return r.c.Read(b)
}
