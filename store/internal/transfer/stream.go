// Package transfer defines the wire format of state transfers: the request, and the stream of the response.
package transfer

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"os"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// A state transfer is a stream with the layout
//
//	magic (8) | frames
//
// and each frame is
//
//	type (1) | length of the payload (4) | CRC-32C of type, length and payload (4) | payload
//
// The first frame is the header. The following frames depend on the kind of transfer:
//
//   - A delta has history pages.
//   - A full transfer has the history up to a revision called the anchor, then pointer pages in key
//     order, then the history after the anchor.
//   - A repair has the requested history and pointer pages.
//
// Next comes the state frame, with the metadata and the members. The end frame holds the number of
// changes, keys and bytes before it. A stream without an end frame is incomplete.
//
// The receiver keeps the data of an interrupted stream, and its next request asks for the rest.
const (
	Magic = "HFCOPY2\n"

	FrameHeader   = 'C' // Header
	FrameHistory  = 'H' // a history page
	frameAbridged = 'A' // a history page without the records that the receiver holds
	FramePointers = 'P' // a pointer page
	frameState    = 'S' // State
	frameEnd      = 'E'

	FrameHeadSize = 1 + 4 + 4
	endFrameSize  = 8 + 8 + 8
)

// PageSize is the size of a page, in bytes. A sender reads each page under one view.
const PageSize = 256 << 10

// Writer writes the frames of a stream and counts their contents. It keeps its first error
// and writes nothing after it.
type Writer struct {
	ctx           context.Context
	w             *bufio.Writer
	Records, Keys uint64
	Bytes         uint64
	Err           error
	Observer      interface{ TransferKind(kind string) } // may be nil
}

// NewWriter returns a Writer that fails once ctx is done.
func NewWriter(ctx context.Context, w io.Writer) *Writer {
	return &Writer{ctx: ctx, w: bufio.NewWriterSize(w, 64<<10)}
}

// Raw writes bytes without a frame.
func (c *Writer) Raw(b []byte) {
	if c.Err == nil {
		c.Bytes += uint64(len(b))
		_, c.Err = c.w.Write(b)
	}
}

// Frame writes one frame with its checksum.
func (c *Writer) Frame(kind byte, payload []byte) error {
	if c.Err == nil {
		c.Err = c.ctx.Err()
	}
	var head [FrameHeadSize]byte
	head[0] = kind
	binary.BigEndian.PutUint32(head[1:], uint32(len(payload)))
	binary.BigEndian.PutUint32(head[5:], frameSum(head[:5], payload))
	c.Raw(head[:])
	c.Raw(payload)
	return c.Err
}

// JSON writes v as one frame.
func (c *Writer) JSON(kind byte, v any) { _ = c.Frame(kind, bytesutil.MustJSON(v)) }

// Header begins the stream.
func (c *Writer) Header(h *Header) {
	if c.Observer != nil {
		c.Observer.TransferKind(h.Kind)
	}
	c.Raw([]byte(Magic))
	c.JSON(FrameHeader, h)
}

// WriteHistory writes a history page with the given number of records.
func (c *Writer) WriteHistory(page []byte, records uint64) error {
	c.Records += records
	return c.Frame(FrameHistory, page)
}

// WritePointers writes a pointer page with the given number of keys.
func (c *Writer) WritePointers(page []byte, keys uint64) error {
	c.Keys += keys
	return c.Frame(FramePointers, page)
}

// End completes the stream with the state frame and the end frame.
func (c *Writer) End(state State) error {
	c.JSON(frameState, state)
	e := binary.BigEndian.AppendUint64(nil, c.Records)
	e = binary.BigEndian.AppendUint64(e, c.Keys)
	e = binary.BigEndian.AppendUint64(e, c.Bytes)
	_ = c.Frame(frameEnd, e) // Flush returns the error
	return c.Flush()
}

// Flush writes the buffered frames.
func (c *Writer) Flush() error {
	if c.Err == nil {
		c.Err = c.w.Flush()
	}
	return c.Err
}

func frameSum(head, payload []byte) uint32 {
	return bytesutil.CRC32C(bytesutil.CRC32C(0, head), payload)
}

// Reader reads and verifies the frames that a Writer wrote.
type Reader struct {
	Ctx           context.Context
	stop          <-chan struct{}
	r             *bufio.Reader
	Records, keys uint64
	Bytes         uint64
	StreamErr     error        // set if the stream was interrupted, as opposed to invalid
	Held          *HeldRecords // nil unless abridged pages can use the held file
	// Own opens the records of a state for one abridged page. It is nil unless they were offered.
	Own func() (get func(schema.Position) []byte, done func())
}

// NewReader returns a Reader that fails once ctx is done or stop is closed. stop may be nil.
func NewReader(ctx context.Context, stop <-chan struct{}, r io.Reader) *Reader {
	return &Reader{Ctx: ctx, stop: stop, r: bufio.NewReaderSize(r, 64<<10)}
}

// Sink verifies and stores the pages of a stream.
type Sink interface {
	Buffer() []byte             // returns a buffer for the next page
	History(page []byte) error  // takes ownership of page
	Pointers(page []byte) error // takes ownership of page
}

// read reads n bytes and appends them to b. The buffer grows as data arrives, so a false length
// cannot cause a large allocation.
func (c *Reader) read(b []byte, n int) ([]byte, error) {
	for n > 0 {
		step := min(n, max(cap(b)-len(b), 1<<20))
		have := len(b)
		b = append(b, make([]byte, step)...)
		if _, err := io.ReadFull(c.r, b[have:]); err != nil {
			if errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			c.StreamErr = err
			return b, err
		}
		n -= step
		c.Bytes += uint64(step)
	}
	return b, nil
}

// frame reads the next frame, using buf for the payload.
func (c *Reader) frame(buf []byte) (kind byte, payload []byte, err error) {
	select {
	case <-c.stop:
		c.StreamErr = command.ErrStopping
	default:
		c.StreamErr = c.Ctx.Err()
	}
	if c.StreamErr != nil {
		return 0, nil, c.StreamErr
	}
	head, err := c.read(make([]byte, 0, FrameHeadSize), FrameHeadSize)
	if err != nil {
		return 0, nil, err
	}
	n := binary.BigEndian.Uint32(head[1:])
	if n > schema.MaxFrameSize {
		return 0, nil, command.ErrCorrupt.With("state transfer: a frame of %d bytes is too large", n)
	}
	if payload, err = c.read(buf[:0], int(n)); err != nil {
		return 0, nil, err
	}
	if binary.BigEndian.Uint32(head[5:]) != frameSum(head[:5], payload) {
		return 0, nil, command.ErrCorrupt.With("state transfer: a frame does not match its checksum")
	}
	return head[0], payload, nil
}

// Header reads the beginning of the stream.
func (c *Reader) Header() (h Header, err error) {
	magic, err := c.read(nil, len(Magic))
	if err != nil {
		return h, err
	}
	if string(magic) != Magic {
		return h, errors.New("the stream is not a state transfer that this version supports")
	}
	kind, payload, err := c.frame(nil)
	switch {
	case err != nil:
		return h, err
	case kind != FrameHeader:
		return h, command.ErrCorrupt.With("state transfer: it starts with frame %q instead of a header", kind)
	}
	if err := json.Unmarshal(payload, &h); err != nil {
		return h, command.ErrCorrupt.With("state transfer: invalid header: %v", err)
	}
	return h, schema.CheckFormat(h.Format)
}

// Body reads the frames after the header and passes the pages to the sink, which verifies them.
// state is nil unless the stream is complete.
func (c *Reader) Body(to Sink) (state *State, err error) {
	for {
		before := c.Bytes
		kind, payload, err := c.frame(to.Buffer())
		if err == nil && kind == frameAbridged {
			kind = FrameHistory
			payload, err = c.restore(payload)
		}
		if err != nil {
			return nil, err
		}
		switch {
		case kind == FrameHistory && state == nil:
			c.Records += schema.CountChanges(payload)
			err = to.History(payload)
		case kind == FramePointers && state == nil:
			c.keys += schema.CountPointers(payload)
			err = to.Pointers(payload)
		case kind == frameState && state == nil:
			state = &State{}
			if err := json.Unmarshal(payload, state); err != nil {
				return nil, command.ErrCorrupt.With("state transfer: invalid state: %v", err)
			}
		case kind == frameEnd && state != nil:
			if len(payload) != endFrameSize || binary.BigEndian.Uint64(payload) != c.Records ||
				binary.BigEndian.Uint64(payload[8:]) != c.keys || binary.BigEndian.Uint64(payload[16:]) != before {
				return nil, command.ErrCorrupt.With("state transfer: its length does not match its end frame")
			}
			return state, nil
		default:
			err = command.ErrCorrupt.With("state transfer: unexpected frame %q", kind)
		}
		if err != nil {
			return nil, err
		}
	}
}

// ReplayFrames passes the intact pages that in reads from f to the sink, and truncates f after them. It
// calls resumed with the header of each later stream.
func ReplayFrames(f *os.File, in *Reader, to Sink, resumed func(*Header) error) error {
	for {
		intact := in.Bytes
		kind, payload, err := in.frame(to.Buffer())
		switch {
		case errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, command.ErrCorrupt):
			return cmp.Or(f.Truncate(int64(intact)), f.Sync())
		case err != nil:
		case kind == FrameHistory:
			err = to.History(payload)
		case kind == FramePointers:
			err = to.Pointers(payload)
		default:
			var h Header
			if err = json.Unmarshal(payload, &h); err == nil {
				err = resumed(&h)
			}
		}
		if err != nil {
			return err
		}
	}
}
