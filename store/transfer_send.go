package store

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

const (
	transferPage = 256 << 10 // bytes of records that are read under one view
	// transferPageTime limits the time spent on one page, which keeps views short on a slow disk.
	transferPageTime = 20 * time.Millisecond
	// maxTransferRounds limits the number of extra rounds in which a sender sends the changes that
	// were made during the transfer. A round that takes less than finalRoundTime is the last.
	maxTransferRounds = 8
	finalRoundTime    = time.Second
	// transferLease is how long compaction stays held after an interrupted transfer, so that the
	// transfer can be resumed.
	transferLease = 30 * time.Second

	// deltaWeight is how many times more a byte of a delta costs than a byte of a full transfer,
	// because a delta is written into a file that is in use. A delta of up to alwaysDeltaBytes is
	// always preferred to a full transfer.
	deltaWeight      = 3
	alwaysDeltaBytes = 1 << 20

	// typicalKeySize is the key length that size estimates assume.
	typicalKeySize = 32
)

// WriteTransfer responds to a peer's TransferRequest by writing the data that the peer lacks to w. The
// response is one of the following:
//
//   - A repair of the peer's corrupt ranges, if this state still has their original contents.
//   - A delta with the history after the peer's revision, if that history is retained and is much
//     smaller than the whole state, unless it is deferred (see transfer_backlog.go).
//   - A full transfer, or the rest of an interrupted one, in all other cases and for an empty
//     request. It may omit the past if the peer allows that (see transfer_current.go).
//
// A state that still has to be backfilled can send only deltas. The response to a DeltaRequest is a
// delta or command.ErrNotReady. If w has a method TransferKind(kind string), WriteTransfer calls it before
// writing anything.
//
// The transferred state is at least as new as the state at the time of the call. w may be slow,
// because no view is open while WriteTransfer waits for it. Changes that are applied meanwhile are sent
// in further rounds as long as the rounds get shorter, so the peer is nearly caught up at the end.
// Compaction is held until then, within the limit that holdForStream describes.
//
// WriteTransfer returns command.ErrNotReady if the peer is ahead of this state, command.ErrHistoryAway
// if the peer needs history that has not been backfilled here, and command.ErrCorrupt if the data
// to send is corrupt. It also returns command.ErrWrongCluster and the errors of holdForStream.
func (s *State) WriteTransfer(ctx context.Context, request []byte, w io.Writer) error {
	var req transferRequest
	if len(request) > 0 {
		if err := json.Unmarshal(request, &req); err != nil {
			return fmt.Errorf("send state transfer: decode request: %w", err)
		}
	}
	if err := s.holdForStream(ctx, func(hold *streamHold) error {
		out := newTransferWriter(ctx, hold.writer(w))
		out.observer, _ = w.(interface{ TransferKind(kind string) })
		err := s.writeCopy(out, &req, hold.compaction)
		if err != nil && out.records+out.keys > 0 && !req.NoLease {
			hold.lease = transferLease
		}
		return err
	}); err != nil {
		return fmt.Errorf("send state transfer: %w", err)
	}
	return nil
}

func (s *State) writeCopy(out *transferWriter, req *transferRequest, compaction schema.Local) (err error) {
	send := &transferSender{s: s, out: out, compaction: compaction, own: req.Own}
	ver := s.current.Load()
	send.source = pageSource{out: out, view: s.view, origin: ver.file.origin}
	m := &ver.meta
	switch {
	case req.Format > schema.Format:
		return fmt.Errorf("the requesting node uses state format %d, which is newer than this version supports; upgrade this node", req.Format)
	case req.Cluster != "" && m.Cluster.ID != "" && req.Cluster != m.Cluster.ID:
		return command.ErrWrongCluster.With("the request is from cluster %q, but this replica belongs to cluster %q", req.Cluster, m.Cluster.ID)
	case !req.Full && (req.Revision > m.Revision || req.Applied > m.Applied):
		return command.ErrNotReady.With("this node is at revision %d (index %d), behind the requesting node at revision %d (index %d)",
			m.Revision, m.Applied, req.Revision, req.Applied)
	}
	if floor := ver.file.floor(m.Oldest); floor > m.Oldest {
		if ok, err := s.canSendDelta(req); err != nil {
			return err
		} else if ok && req.Repair == nil && (req.Resume == nil || !req.Resume.Past) {
			return send.delta(req)
		}
		return command.ErrHistoryAway.With("this node only has the history after revision %d", floor)
	}
	if req.Defer && s.continues(req.Revision, command.Lineage(req.Lineage)) {
		send.shared = req.Revision
	}
	if r := req.Resume; r != nil {
		send.held = r.Received
		if ok, err := s.canResume(r, m, compaction); err != nil {
			return err
		} else if ok {
			return send.full(r)
		} else if r.Past {
			return command.ErrNotReady.With("this node does not have the history before revision %d", r.Anchor)
		}
	}
	if req.Repair != nil && !req.Full {
		if s.canRepair(req.Repair) {
			return send.repair(req.Repair)
		}
		return send.full(nil)
	}
	if req.Defer && req.Own.Before.Rev > req.Revision {
		if send.currentOnly, err = s.DefersBacklog(req.Revision, command.Lineage(req.Lineage)); err != nil {
			return err
		} else if send.currentOnly {
			return send.full(nil)
		}
	}
	if ok, err := s.canSendDelta(req); err != nil {
		return err
	} else if ok {
		return send.delta(req)
	}
	if req.Most > 0 {
		return command.ErrNotReady.With("no incremental state transfer is possible within the requested size")
	}
	if req.Present || req.Defer && req.Revision < m.Oldest {
		if send.currentOnly, err = s.shouldOmitPast(req.Present && !send.held.IsZero() && req.Resume.Anchor < m.Oldest, req.Own); err != nil {
			return err
		}
	}
	return send.full(nil)
}

// canSendDelta reports whether the requester's state is a prefix of this state, and the history
// after it is retained and worth sending.
func (s *State) canSendDelta(req *transferRequest) (bool, error) {
	v, err := s.view()
	if err != nil {
		return false, err
	}
	defer v.Close()
	m := &v.version.meta
	if req.Full || req.Cluster == "" || req.Revision == 0 || req.Revision < v.floor || m.CheckRevision(req.Revision) != nil {
		return false, nil
	}
	at, err := v.header(req.Revision)
	if err != nil || at.Lineage != command.Lineage(req.Lineage) {
		return false, err
	}
	if req.Revision == m.Revision {
		return req.Least == 0, nil
	}
	first, err := v.header(m.NextRevision(req.Revision))
	if err != nil {
		return false, err
	}
	if req.Most > 0 {
		size := int64(m.ChangeBytes-first.Bytes) + int64(m.Changes-first.Changes)*(changeOverhead+typicalKeySize)
		return size >= req.Least && size <= req.Most, nil
	}
	if v.floor > m.Oldest {
		return true, nil // a state without its past cannot send a full transfer
	}
	delta, full, err := v.transferSizes(req.Revision)
	return err == nil && (delta <= alwaysDeltaBytes || delta*deltaWeight <= full), err
}

// transferSizes estimates the sizes of a delta after an earlier revision, and of a full transfer. A
// full transfer has the retained history, plus one older record for each key that still exists.
func (v *View) transferSizes(after uint64) (delta, full uint64, err error) {
	m := &v.version.meta
	first, err := v.header(m.NextRevision(after))
	if err != nil {
		return 0, 0, err
	}
	oldest, err := v.header(max(v.floor, 1))
	return m.ChangeBytes - first.Bytes, m.ChangeBytes - oldest.Bytes + min(m.DataBytes, oldest.Bytes), err
}

// DeltaBytes estimates the size of a delta for a replica that is at the given revision and lineage.
// ok is false if this state would not send a delta.
func (s *State) DeltaBytes(revision uint64, lineage command.Lineage) (bytes uint64, ok bool, err error) {
	v, err := s.view()
	if err != nil {
		return 0, false, err
	}
	defer v.Close()
	m := &v.version.meta
	ok, err = s.canSendDelta(&transferRequest{Cluster: m.Cluster.ID, Revision: revision, Lineage: schema.Digest(lineage)})
	if err != nil || !ok || revision >= m.Revision {
		return 0, ok, err
	}
	first, err := v.header(m.NextRevision(revision))
	return m.ChangeBytes - first.Bytes + (m.Changes-first.Changes)*(changeOverhead+typicalKeySize), ok, err
}

// canResume reports whether this state can continue an interrupted full transfer, which another
// node may have started.
func (s *State) canResume(r *transferResume, m *schema.Meta, compaction schema.Local) (bool, error) {
	switch {
	case r.Anchor < m.Oldest, r.Anchor > m.Revision, r.Reach > m.Revision:
		return false, nil // the anchor is compacted here, or this state is too old
	case m.Oldest < r.Dropped:
		return false, nil // the received part lacks records that this state retains
	case !r.Present && r.Stage == buildHistory && r.next().Less(compaction.Next()) && r.Compaction.Next().Less(compaction.Next()):
		// A delete may have been dropped here before it was sent. The receiver would then keep the
		// deleted record forever.
		return false, nil
	case r.Anchor == 0:
		return true, nil
	}
	l, err := s.LineageAt(r.Anchor)
	return err == nil && l == command.Lineage(r.Lineage), err
}

func (r *transferResume) next() schema.Position { return schema.Position{Rev: r.NextRev, K: r.NextK} }

// transferSender sends one state transfer.
type transferSender struct {
	s           *State
	out         *transferWriter
	source      pageSource
	compaction  schema.Local
	currentOnly bool            // a full transfer omits the past
	held        schema.Position // as in transferResume
	own         recordOffer     // as in transferRequest
	shared      uint64          // as in transferHeader
}

func (c *transferSender) delta(req *transferRequest) error {
	c.out.header(&transferHeader{Kind: command.CopyDelta, Format: schema.Format, Revision: req.Revision, Lineage: req.Lineage})
	return c.rounds(schema.Position{Rev: req.Revision + 1})
}

// full sends a full transfer, or the rest of an interrupted one if r is not nil.
func (c *transferSender) full(r *transferResume) error {
	h := &transferHeader{Kind: command.CopyFull, Format: schema.Format, Compaction: c.compaction, Received: c.held, Own: !c.own.Before.IsZero()}
	noPointers := h.abridged()
	if c.compaction.NextRev > c.own.Floor {
		c.own.Floor = 0 // this file has also dropped all records that the receiver has compacted
	}
	c.source.out = abridger{c.out, c.s.view, c.held, c.own}
	from, key, stage := schema.Position{}, "", buildHistory
	ver := c.s.current.Load()
	anchor := transferState{Meta: ver.meta, Members: ver.members}
	if r != nil {
		h.Revision, h.Lineage, h.Resumed = r.Anchor, r.Lineage, true
		from, key, stage, c.currentOnly = r.next(), string(r.Key), r.Stage, r.Present
		noPointers = r.NoPointers
	} else {
		h.Revision, h.Lineage = anchor.Meta.Revision, anchor.Meta.Lineage
	}
	past := c.source.history
	if c.currentOnly {
		past = c.source.currentRecords
		// Compacted deletes are omitted as if they had been dropped. Pin the compaction point and
		// put it in the header, so that a node that resumes the transfer knows which deletes are
		// missing.
		oldest, view := c.s.OldestRevision(), c.source.view
		c.source.view = func() (*View, error) {
			v, err := view()
			if err == nil {
				v.oldest = oldest
			}
			return v, err
		}
		h.Floor, h.Shared, h.Compaction = h.Revision, c.shared, schema.Local{Target: oldest}
	}
	c.out.header(h)
	if stage == buildHistory {
		if err := past(from, h.Revision); err != nil {
			return err
		}
	}
	if r != nil && r.Past {
		c.out.json(frameState, transferState{}) // the requester keeps its own metadata
		return c.out.end()
	}
	// Without pointer pages, nothing that has been sent refers to a revision after the anchor.
	if r == nil && c.currentOnly && noPointers && h.Compaction.Target == anchor.Meta.Oldest && c.endsAt(&anchor.Meta) {
		c.out.json(frameState, anchor)
		return c.out.end()
	}
	if stage != buildRounds {
		if !noPointers {
			if err := c.source.pointers(key); err != nil {
				return err
			}
		}
		from = schema.Position{Rev: h.Revision + 1}
	}
	return c.rounds(from)
}

// rounds sends the history starting at from, then the changes that were made meanwhile, and finally
// the state and end frames.
func (c *transferSender) rounds(from schema.Position) error {
	for round, before := 1, uint64(0); ; round++ {
		ver := c.s.current.Load()
		sent, start := c.out.records, time.Now()
		if err := c.source.history(from, ver.meta.Revision); err != nil {
			return err
		}
		sent = c.out.records - sent
		if time.Since(start) < finalRoundTime || round == maxTransferRounds || round > 1 && sent > before/2 || c.endsAt(&ver.meta) {
			c.out.json(frameState, transferState{Meta: ver.meta, Members: ver.members})
			return c.out.end()
		}
		from, before = schema.Position{Rev: ver.meta.Revision + 1}, sent
	}
}

// pageSource reads a state as history and pointer pages. It opens a new view for each page.
type pageSource struct {
	view   func() (*View, error)
	origin uint64
	out    pageWriter
	page   []byte
}

// pageWriter receives pages from a pageSource, and passes them to a stream or a local builder. Its
// methods must not retain the page.
type pageWriter interface {
	writeHistory(page []byte, records uint64) error
	writePointers(page []byte, keys uint64) error
}

// read empties the page buffer and calls fn with a new view. It fails if the state has been
// replaced.
func (c *pageSource) read(fn func(v *View) error) error {
	v, err := c.view()
	if err != nil {
		return err
	}
	defer v.Close()
	if v.version.file.origin != c.origin {
		return errReplaced
	}
	c.page = c.page[:0]
	return fn(v)
}

// pageFull reports whether the current page, which has n records, has reached its size or time
// limit.
func (c *pageSource) pageFull(n uint64, began time.Time) bool {
	return len(c.page) >= transferPage || n%64 == 0 && time.Since(began) > transferPageTime
}

// history writes the history from the given position up to and including the revision passed as
// through.
func (c *pageSource) history(from schema.Position, through uint64) error {
	for {
		n := uint64(0)
		if err := c.read(func(v *View) error {
			began := time.Now()
			return v.walk(from, through, func(at schema.Position, enc []byte) (bool, error) {
				c.page = schema.AppendChange(c.page, at, enc)
				from = schema.Position{Rev: at.Rev, K: at.K + 1}
				n++
				return !c.pageFull(n, began), nil
			})
		}); err != nil || n == 0 {
			return err
		}
		if err := c.out.writeHistory(c.page, n); err != nil {
			return err
		}
	}
}

// pointers writes the pointers of all keys that sort after the given key, including deleted keys.
func (c *pageSource) pointers(after string) error {
	for {
		n := uint64(0)
		if err := c.read(func(v *View) error {
			began, last := time.Now(), 0
			err := v.scan("", after, true, func(key string, l located) (bool, error) {
				c.page = schema.AppendPointer(c.page, key, l.pointer())
				last = len(c.page) - len(key)
				n++
				return !c.pageFull(n, began), nil
			})
			if n > 0 {
				after = string(c.page[last:])
			}
			return err
		}); err != nil || n == 0 {
			return err
		}
		if err := c.out.writePointers(c.page, n); err != nil {
			return err
		}
	}
}
