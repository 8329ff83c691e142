package store

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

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
	transferMagic = "HFCOPY2\n"

	frameHeader   = 'C' // transferHeader
	frameHistory  = 'H' // a history page
	frameAbridged = 'A' // a history page without the records that the receiver holds
	framePointers = 'P' // a pointer page
	frameState    = 'S' // transferState
	frameEnd      = 'E'

	frameHeadSize = 1 + 4 + 4
	endFrameSize  = 8 + 8 + 8
)

// transferRequest describes the receiver's state, so that the sender can determine what it lacks.
type transferRequest struct {
	Format int `json:"format"`
	// Full requests a full transfer regardless of the receiver's state.
	Full     bool          `json:"full,omitempty"`
	Cluster  string        `json:"cluster"`
	Revision uint64        `json:"revision"`
	Lineage  schema.Digest `json:"lineage"` // at Revision
	Applied  uint64        `json:"applied"`
	// Least and Most are bounds on the memory, in bytes, that a delta may take on the receiver. If
	// Most is not 0, the sender must either send a delta within these bounds or send nothing.
	Least int64 `json:"least,omitempty"`
	Most  int64 `json:"most,omitempty"`
	// Present allows a full transfer to omit the past.
	Present bool `json:"present,omitempty"`
	// Defer allows the sender to send the current state first, and the missed history later (see transfer_backlog.go).
	Defer bool `json:"defer,omitempty"`
	// NoLease is set if the last transfer did not fit on the receiver's disk. It tells the sender
	// not to keep compaction paused after an interruption, as it normally does to let the transfer
	// resume.
	NoLease bool `json:"no_lease,omitempty"`
	// Resume is the position at which a full transfer was interrupted.
	Resume *transferResume `json:"resume,omitempty"`
	// Repair requests the corrupt ranges, or a full transfer if the sender cannot supply them.
	Repair *repairRequest `json:"repair,omitempty"`
	// Own describes the records that a full transfer may leave out (see transfer_own.go).
	Own recordOffer `json:"own,omitzero"`
}

// transferResume is the position at which an interrupted full transfer continues.
type transferResume struct {
	Anchor  uint64        `json:"anchor"`
	Lineage schema.Digest `json:"lineage"` // at Anchor
	Stage   buildStage    `json:"stage"`
	NextRev uint64        `json:"next_rev"` // with NextK, where the history continues
	NextK   uint32        `json:"next_k"`
	Key     []byte        `json:"key"` // last key received
	// Reach is the highest revision that any data received so far refers to.
	Reach uint64 `json:"reach"`
	// Compaction is the compaction progress of whichever sender has compacted least, among the
	// peers that have served this transfer. Dropped is the highest compaction point for which any
	// of these peers had dropped records.
	Compaction schema.Local `json:"compaction"`
	Dropped    uint64       `json:"dropped"`
	// The flag Present is set if the transfer carries only the current state and omits the older
	// history. The flag Past is set by a backfill, and requests only the history up to the anchor
	// revision. Releases that do not know that flag send the later stages of a full transfer as
	// well.
	Present bool `json:"present,omitempty"`
	Past    bool `json:"past,omitempty"`
	// Received is the position before which the receiver holds all current records (see transfer_reuse.go).
	Received schema.Position `json:"held,omitzero"`
	// NoPointers is set if the receiver derives the pointers. It ignores any that are sent.
	NoPointers bool `json:"no_pointers,omitempty"`
}

// transferHeader describes the contents of a stream.
type transferHeader struct {
	Kind   string `json:"kind"` // command.CopyDelta, CopyRange or CopyFull
	Format int    `json:"format"`
	// Revision is the revision that a delta follows, or the anchor of a full transfer. Lineage is
	// the lineage at that revision.
	Revision uint64        `json:"revision"`
	Lineage  schema.Digest `json:"lineage"`
	// Resumed is set if a full transfer continues at the requested position.
	Resumed    bool         `json:"resumed,omitempty"`
	Compaction schema.Local `json:"compaction"`
	// Floor, if not 0, is the first revision of the complete history in a full transfer.
	Floor uint64 `json:"floor,omitempty"`
	// Shared, if not 0, is a revision up to which the receiver has the sender's history. It comes with Floor.
	Shared uint64 `json:"shared,omitempty"`
	// Received repeats transferResume.Held. A transfer that begins with it has no pointer pages.
	Received schema.Position `json:"held,omitzero"`
	// Own is set if the sender uses transferRequest.Own. It affects pointer pages as Held does.
	Own bool `json:"own,omitempty"`
}

// abridged reports whether the stream may have abridged pages.
func (h *transferHeader) abridged() bool { return h.Own || !h.Received.IsZero() }

// transferState holds the parts of a state other than its keys and history.
type transferState struct {
	Meta    schema.Meta     `json:"meta"`
	Members []schema.Member `json:"members"`
}

// transfers holds the State's bookkeeping for sending and receiving state transfers.
type transfers struct {
	receiving sync.Mutex                   // held by ReceiveTransfer
	noSpace   atomic.Pointer[spaceFailure] // nil unless the last transfer ran out of space
	ended     atomic.Pointer[time.Time]    // when ReceiveTransfer last returned; nil once its leftovers are gone
	worn      atomic.Pointer[time.Time]    // see addWear
	reduced   atomic.Pointer[recordOffer]  // nil unless offered records were withdrawn since the last transfer

	feeds journalFeeds

	resumable   atomic.Bool // OpenState found a resume file, which has not been loaded yet
	resumeStale bool        // the resume file lacks pages, but could not be removed; guarded by receiving

	mu        sync.Mutex
	staged    *schema.Meta       // complete in incoming/, but not yet swapped in
	partial   *builder           // interrupted full transfer; nil while it is resumed
	spool     *spool             // interrupted delta; nil while it is resumed
	arriving  bool               // ReceiveTransfer is running
	stopPast  context.CancelFunc // interrupts the last call of Backfill
	announced *raft.SnapshotMeta // the Raft snapshot that Raft is about to restore

	// savedDelta is the state that the saved delta leads to, or nil if there is none. It is changed
	// only while State.flushing is held.
	savedDelta atomic.Pointer[durableState]

	holds    atomic.Int64 // number of holdCompaction calls not yet released
	dropping sync.Mutex   // held while records are being dropped

	rewriting sync.Mutex     // held by rewrite and Backfill
	past      *builder       // interrupted backfill; guarded by rewriting
	retiring  sync.WaitGroup // replaced files that views still use
}

// TransferRequest returns a request for a peer's WriteTransfer. It asks for the data that this state lacks,
// or for everything if full is set. After an interrupted transfer it asks for the rest, and the
// sender starts again if it cannot resume.
func (s *State) TransferRequest(full bool) []byte {
	s.loadResumeFile()
	ver := s.current.Load()
	m := &ver.meta
	req := transferRequest{
		Format: schema.Format, Full: full, Cluster: m.Cluster.ID,
		Revision: m.Revision, Lineage: m.Lineage, Applied: m.Applied,
		Most:    s.cfg.MaxDelta,
		Own:     s.offer(),
		Defer:   !full && s.mayDeferBacklog(),
		NoLease: s.transfers.noSpace.Load() != nil,
		Present: s.cfg.PresentFirst && !full && (m.Revision == 0 || ver.file.floor(m.Oldest) > m.Oldest),
	}
	if found := s.current.Load().file.corruption.ranges(); len(found) > 0 && !full {
		req.Repair = s.newRepairRequest()
		req.Full = req.Repair == nil
	}
	s.transfers.mu.Lock()
	defer s.transfers.mu.Unlock()
	if b := s.transfers.partial; b != nil {
		req.Resume = b.resume()
		req.Resume.Received, _ = s.heldBefore(b)
	} else if sp := s.transfers.spool; sp != nil && !full && sp.through.rev > m.Revision {
		req.Revision, req.Lineage = sp.through.rev, sp.through.lineage
		req.Defer = false
	}
	return bytesutil.MustJSON(req)
}

// minStartupDelta is the size in memory below which the Raft log catches a node up as fast as a
// delta does.
const minStartupDelta = 8 << 20

// DeltaRequest is like TransferRequest, but the request can be answered only with a delta. That delta
// must be large enough to be faster than replaying the log, and small enough to fit into memory.
// DeltaRequest returns nil if the state is empty or corrupt, or has a transfer to resume.
func (s *State) DeltaRequest() []byte {
	ver := s.current.Load()
	m := &ver.meta
	if m.Revision == 0 || len(ver.file.corruption.ranges()) > 0 || s.transfers.resumable.Load() {
		return nil
	}
	return bytesutil.MustJSON(transferRequest{
		Format: schema.Format, Cluster: m.Cluster.ID, Revision: m.Revision, Lineage: m.Lineage, Applied: m.Applied,
		Least: minStartupDelta, Most: s.maxDeltaMemory() / 8 * 7, // allow for changes made during the transfer
	})
}

// copyWriter writes the frames of a stream and counts their contents. It keeps its first error
// and writes nothing after it.
type transferWriter struct {
	ctx           context.Context
	w             *bufio.Writer
	records, keys uint64
	bytes         uint64
	err           error
	observer      interface{ TransferKind(kind string) } // may be nil
}

func newTransferWriter(ctx context.Context, w io.Writer) *transferWriter {
	return &transferWriter{ctx: ctx, w: bufio.NewWriterSize(w, 64<<10)}
}

func (c *transferWriter) raw(b []byte) {
	if c.err == nil {
		c.bytes += uint64(len(b))
		_, c.err = c.w.Write(b)
	}
}

func (c *transferWriter) frame(kind byte, payload []byte) error {
	if c.err == nil {
		c.err = c.ctx.Err()
	}
	var head [frameHeadSize]byte
	head[0] = kind
	binary.BigEndian.PutUint32(head[1:], uint32(len(payload)))
	binary.BigEndian.PutUint32(head[5:], frameSum(head[:5], payload))
	c.raw(head[:])
	c.raw(payload)
	return c.err
}

func frameSum(head, payload []byte) uint32 {
	return bytesutil.CRC32C(bytesutil.CRC32C(0, head), payload)
}

func (c *transferWriter) json(kind byte, v any) { _ = c.frame(kind, bytesutil.MustJSON(v)) }

func (c *transferWriter) header(h *transferHeader) {
	if c.observer != nil {
		c.observer.TransferKind(h.Kind)
	}
	c.raw([]byte(transferMagic))
	c.json(frameHeader, h)
}

func (c *transferWriter) writeHistory(page []byte, records uint64) error {
	c.records += records
	return c.frame(frameHistory, page)
}

func (c *transferWriter) writePointers(page []byte, keys uint64) error {
	c.keys += keys
	return c.frame(framePointers, page)
}

func (c *transferWriter) end() error {
	e := binary.BigEndian.AppendUint64(nil, c.records)
	e = binary.BigEndian.AppendUint64(e, c.keys)
	e = binary.BigEndian.AppendUint64(e, c.bytes)
	if c.frame(frameEnd, e) == nil {
		c.err = c.w.Flush()
	}
	return c.err
}

// transferReader reads and verifies the frames that a copyWriter wrote.
type transferReader struct {
	ctx           context.Context
	stop          <-chan struct{}
	r             *bufio.Reader
	records, keys uint64
	bytes         uint64
	streamErr     error        // set if the stream was interrupted, as opposed to invalid
	held          *heldRecords // nil unless abridged pages can use the held file
	own           *State       // nil unless abridged pages can use a state
}

func (s *State) newTransferReader(ctx context.Context, r io.Reader) *transferReader {
	return newTransferReader(ctx, s.ctx.Done(), r)
}

func newTransferReader(ctx context.Context, stop <-chan struct{}, r io.Reader) *transferReader {
	return &transferReader{ctx: ctx, stop: stop, r: bufio.NewReaderSize(r, 64<<10)}
}

// read reads n bytes and appends them to b. The buffer grows as data arrives, so a false length
// cannot cause a large allocation.
func (c *transferReader) read(b []byte, n int) ([]byte, error) {
	for n > 0 {
		step := min(n, max(cap(b)-len(b), 1<<20))
		have := len(b)
		b = append(b, make([]byte, step)...)
		if _, err := io.ReadFull(c.r, b[have:]); err != nil {
			if errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			c.streamErr = err
			return b, err
		}
		n -= step
		c.bytes += uint64(step)
	}
	return b, nil
}

// frame reads the next frame, using buf for the payload.
func (c *transferReader) frame(buf []byte) (kind byte, payload []byte, err error) {
	select {
	case <-c.stop:
		c.streamErr = command.ErrStopping
	default:
		c.streamErr = c.ctx.Err()
	}
	if c.streamErr != nil {
		return 0, nil, c.streamErr
	}
	head, err := c.read(make([]byte, 0, frameHeadSize), frameHeadSize)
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

func (c *transferReader) header() (h transferHeader, err error) {
	magic, err := c.read(nil, len(transferMagic))
	if err != nil {
		return h, err
	}
	if string(magic) != transferMagic {
		return h, errors.New("the stream is not a state transfer that this version supports")
	}
	kind, payload, err := c.frame(nil)
	switch {
	case err != nil:
		return h, err
	case kind != frameHeader:
		return h, command.ErrCorrupt.With("state transfer: it starts with frame %q instead of a header", kind)
	}
	if err := json.Unmarshal(payload, &h); err != nil {
		return h, command.ErrCorrupt.With("state transfer: invalid header: %v", err)
	}
	return h, schema.CheckFormat(h.Format)
}

// pageSink verifies and stores the pages of a stream.
type pageSink interface {
	buffer() []byte             // returns a buffer for the next page
	history(page []byte) error  // takes ownership of page
	pointers(page []byte) error // takes ownership of page
}

// body reads the frames after the header and passes the pages to the sink, which verifies them.
// state is nil unless the stream is complete.
func (c *transferReader) body(to pageSink) (state *transferState, err error) {
	for {
		before := c.bytes
		kind, payload, err := c.frame(to.buffer())
		if err == nil && kind == frameAbridged {
			kind = frameHistory
			payload, err = c.restore(payload)
		}
		if err != nil {
			return nil, err
		}
		switch {
		case kind == frameHistory && state == nil:
			c.records += schema.CountChanges(payload)
			err = to.history(payload)
		case kind == framePointers && state == nil:
			c.keys += schema.CountPointers(payload)
			err = to.pointers(payload)
		case kind == frameState && state == nil:
			state = &transferState{}
			if err := json.Unmarshal(payload, state); err != nil {
				return nil, command.ErrCorrupt.With("state transfer: invalid state: %v", err)
			}
		case kind == frameEnd && state != nil:
			if len(payload) != endFrameSize || binary.BigEndian.Uint64(payload) != c.records ||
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
