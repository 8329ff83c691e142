package store

import (
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/repair"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
	"github.com/holdfast-db/holdfast/store/internal/transfer"
)

// If only some ranges of a state file are corrupt, the node requests just those ranges. A peer with
// the same history sends their contents as of the corrupt file's revision. The checksums of records
// and pointers cover their position or key, so the received data is known to be what was originally
// written.

// newRepairRequest lists the corrupt ranges. It returns nil if there are none, or if a range repair
// cannot fix the file.
func (s *State) newRepairRequest() *transfer.RepairRequest {
	found := s.current.Load().file.Corruption.Ranges()
	if len(found) == 0 {
		return nil
	}
	m := &s.durable.Load().meta
	if s.unwritable.Load() == s.current.Load().file {
		return nil // the file can no longer be written
	}
	if s.floor() > m.Oldest {
		// This file still lacks its older history. A peer would send some of that history with the
		// ranges, and the file must not hold it before the backfill.
		return nil
	}
	req := &transfer.RepairRequest{Revision: m.Revision, Lineage: m.Lineage, Oldest: m.Oldest}
	for _, d := range found {
		if d.Table == pages.WholeFile {
			return nil
		}
		req.Ranges = append(req.Ranges, transfer.RepairRange{Table: d.Table, From: d.From, To: d.To})
	}
	return req
}

// repair sends the correct contents of the requested ranges.
func (c *transferSender) repair(req *transfer.RepairRequest) error {
	c.out.Header(&transfer.Header{Kind: command.CopyRange, Format: schema.Format, Revision: req.Revision, Lineage: req.Lineage})
	for _, r := range req.Ranges {
		var err error
		if r.Table == string(schema.BucketHistory) {
			err = c.source.historyRange(&r, req.Revision)
		} else {
			err = c.source.pointerRange(&r, req.Revision)
		}
		if err != nil {
			return err
		}
		if c.out.Bytes > repair.MaxBytes {
			return command.ErrNotReady.With("the corrupt ranges are too large for a partial repair")
		}
	}
	ver := c.s.current.Load()
	return c.out.End(transfer.State{Meta: ver.meta})
}

// historyRange writes the changes in the history range r. It omits changes that are later than the
// revision passed as through.
func (c *pageSource) historyRange(r *transfer.RepairRange, through uint64) error {
	from, n := schema.PositionFromBound(r.From), uint64(0)
	err := c.read(func(v *View) error {
		return v.walk(from, through, func(at schema.Position, enc []byte) (bool, error) {
			key := at.Bytes()
			if !r.Has(key[:]) {
				return false, nil
			}
			c.page = schema.AppendChange(c.page, at, enc)
			n++
			return len(c.page) <= repair.MaxBytes, nil
		})
	})
	if err != nil || n == 0 {
		return err
	}
	return c.out.WriteHistory(c.page, n)
}

// pointerRange writes the pointers that the keys in the range r had at the given revision.
func (c *pageSource) pointerRange(r *transfer.RepairRange, at uint64) error {
	n := uint64(0)
	err := c.read(func(v *View) error {
		if err := v.checkReadable(at); err != nil {
			return err
		}
		add := func(key string, l located) (bool, error) {
			if !r.Has(schema.BytesOf(key)) {
				return false, nil
			}
			l, ok, err := v.asOf(key, l, at)
			if err == nil && ok {
				c.page = schema.AppendPointer(c.page, key, l.pointer())
				n++
			}
			return len(c.page) <= repair.MaxBytes, err
		}
		first := string(r.From)
		if l, ok, err := v.find(first, true); err != nil {
			return err
		} else if ok {
			if _, err := add(first, l); err != nil {
				return err
			}
		}
		return v.scan("", first, true, add)
	})
	if err != nil || n == 0 {
		return err
	}
	return c.out.WritePointers(c.page, n)
}

// receiveRange receives a repair and applies it.
func (s *State) receiveRange(in *transfer.Reader, h *transfer.Header) error {
	file, req := s.current.Load().file, s.newRepairRequest()
	if req == nil {
		return command.ErrNotReady.With("there is nothing to repair")
	}
	t, err := repair.Receive(in, req)
	if err != nil {
		return err
	}
	return s.retryWhileFull(func() error { return s.putRanges(file, h, req, t) })
}

// putRanges writes the received ranges to file, unless they may have changed since the request.
func (s *State) putRanges(file *statefile.File, h *transfer.Header, req *transfer.RepairRequest, t *repair.Patch) error {
	s.flushing.Lock()
	defer s.flushing.Unlock()
	ver, m := s.current.Load(), &s.durable.Load().meta
	if ver.file != file || !s.repairApplies(h, req, m) {
		return command.ErrNotReady.With("the state file advanced from revision %d to %d during the repair; try again", h.Revision, m.Revision)
	}
	if ver.immutable != nil && ver.file != s.unwritable.Load() && s.Err() == nil {
		return disk.ErrNoSpace // a partial flush is waiting for space
	}
	return t.Apply(file, req)
}

// repairApplies reports whether ranges as of h's revision are valid for a file whose metadata is m. A flush
// changes pointers, but only appends to the history. On a slow link, there is a flush during every repair.
func (s *State) repairApplies(h *transfer.Header, req *transfer.RepairRequest, m *schema.Meta) bool {
	if m.Revision <= h.Revision {
		return m.Revision == h.Revision && m.Lineage == h.Lineage
	}
	for _, r := range req.Ranges {
		if r.Table != string(schema.BucketHistory) || r.To == nil || schema.PositionFromBound(r.To).Rev > h.Revision {
			return false
		}
	}
	l, err := s.LineageAt(h.Revision)
	return err == nil && l == command.Lineage(h.Lineage) && m.Oldest == req.Oldest
}
