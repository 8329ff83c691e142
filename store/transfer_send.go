package store

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/transfer"
)

const (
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
	var req transfer.Request
	if len(request) > 0 {
		if err := json.Unmarshal(request, &req); err != nil {
			return fmt.Errorf("send state transfer: decode request: %w", err)
		}
	}
	if err := s.holdForStream(ctx, func(hold *streamHold) error {
		out := transfer.NewWriter(ctx, hold.writer(w))
		out.Observer, _ = w.(interface{ TransferKind(kind string) })
		err := s.sendTransfer(out, &req, hold.compaction)
		if err != nil && out.Records+out.Keys > 0 && !req.NoLease {
			hold.lease = transferLease
		}
		return err
	}); err != nil {
		return fmt.Errorf("send state transfer: %w", err)
	}
	return nil
}

// transferSender sends one state transfer.
type transferSender struct {
	s          *State
	out        *transfer.Writer
	source     pageSource
	compaction schema.Local
	*transferPlan
}

func (s *State) sendTransfer(out *transfer.Writer, req *transfer.Request, compaction schema.Local) error {
	ver := s.current.Load()
	plan, err := s.planTransfer(req, ver, compaction)
	if err != nil {
		return err
	}
	c := &transferSender{s, out, pageSource{out: out, view: s.view, origin: ver.file.Origin}, compaction, plan}
	switch plan.kind {
	case sendDelta:
		return c.delta(req)
	case sendRepair:
		return c.repair(req.Repair)
	default:
		return c.full()
	}
}

func (c *transferSender) delta(req *transfer.Request) error {
	c.out.Header(&transfer.Header{Kind: command.CopyDelta, Format: schema.Format, Revision: req.Revision, Lineage: req.Lineage})
	return c.rounds(schema.Position{Rev: req.Revision + 1})
}

// full sends a full transfer, or the part of it that the plan selects.
func (c *transferSender) full() error {
	h := &transfer.Header{Kind: command.CopyFull, Format: schema.Format, Compaction: c.compaction, Received: c.held, Own: !c.own.Before.IsZero()}
	if c.compaction.NextRev > c.own.Floor {
		c.own.Floor = 0 // this file has also dropped all records that the receiver has compacted
	}
	c.source.out = abridger{c.out, c.s.view, c.held, c.own}

	from, key, stage := schema.Position{}, "", transfer.StageHistory
	ver := c.s.current.Load()
	anchor := transfer.State{Meta: ver.meta, Members: ver.members}
	if r := c.resume; r != nil {
		h.Revision, h.Lineage, h.Resumed = r.Anchor, r.Lineage, true
		from, key, stage = r.Next(), string(r.Key), r.Stage
	} else {
		h.Revision, h.Lineage = anchor.Meta.Revision, anchor.Meta.Lineage
	}

	past := c.source.history
	if c.kind == sendCurrent {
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

	c.out.Header(h)
	if stage == transfer.StageHistory {
		if err := past(from, h.Revision); err != nil {
			return err
		}
	}
	if c.kind == sendPast {
		return c.out.End(transfer.State{}) // the requester keeps its own metadata
	}

	// Without pointer pages, nothing that has been sent refers to a revision after the anchor.
	sentOnlyAnchor := c.resume == nil && c.kind == sendCurrent && !c.hasPointers()
	if sentOnlyAnchor && h.Compaction.Target == anchor.Meta.Oldest && c.endsAt(&anchor.Meta) {
		return c.out.End(anchor)
	}

	if stage != transfer.StageRounds {
		if c.hasPointers() {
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
		sent, start := c.out.Records, time.Now()
		if err := c.source.history(from, ver.meta.Revision); err != nil {
			return err
		}
		sent = c.out.Records - sent
		notConverging := round == maxTransferRounds || (round > 1 && sent > before/2)
		if time.Since(start) < finalRoundTime || notConverging || c.endsAt(&ver.meta) {
			return c.out.End(transfer.State{Meta: ver.meta, Members: ver.members})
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
	WriteHistory(page []byte, records uint64) error
	WritePointers(page []byte, keys uint64) error
}

// read empties the page buffer and calls fn with a new view. It fails if the state has been
// replaced.
func (c *pageSource) read(fn func(v *View) error) error {
	v, err := c.view()
	if err != nil {
		return err
	}
	defer v.Close()
	if v.version.file.Origin != c.origin {
		return errReplaced
	}
	c.page = c.page[:0]
	return fn(v)
}

// pageFull reports whether the current page, which has n records, has reached its size or time
// limit.
func (c *pageSource) pageFull(n uint64, began time.Time) bool {
	return len(c.page) >= transfer.PageSize || (n%64 == 0 && time.Since(began) > transferPageTime)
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
		if err := c.out.WriteHistory(c.page, n); err != nil {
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
		if err := c.out.WritePointers(c.page, n); err != nil {
			return err
		}
	}
}
