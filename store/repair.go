package store

import (
	"bytes"
	"maps"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// If only some ranges of a state file are corrupt, the node requests just those ranges. A peer with
// the same history sends their contents as of the corrupt file's revision. The checksums of records
// and pointers cover their position or key, so the received data is known to be what was originally
// written.

// repairRequest is the part of a transferRequest that lists the corrupt ranges of a file.
type repairRequest struct {
	// Revision and Lineage identify the state in the corrupt file.
	Revision uint64        `json:"revision"`
	Lineage  schema.Digest `json:"lineage"`
	// Oldest is the requester's compaction point. A peer with a later point may have dropped
	// deletes that the requester still needs.
	Oldest uint64        `json:"oldest"`
	Ranges []repairRange `json:"ranges"`
}

// repairRange is the key range [From, To) of a table. A nil To means the end of the table.
type repairRange struct {
	Table string `json:"table"`
	From  []byte `json:"from"`
	To    []byte `json:"to"`
}

func (r *repairRange) has(key []byte) bool {
	return bytes.Compare(key, r.From) >= 0 && (r.To == nil || bytes.Compare(key, r.To) < 0)
}

// maxRepairBytes limits the size of a repair, which is stored in a single transaction.
const maxRepairBytes = 32 << 20

// newRepairRequest lists the corrupt ranges. It returns nil if there are none, or if a range repair
// cannot fix the file.
func (s *State) newRepairRequest() *repairRequest {
	found := s.current.Load().file.corruption.ranges()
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
	req := &repairRequest{Revision: m.Revision, Lineage: m.Lineage, Oldest: m.Oldest}
	for _, d := range found {
		if d.Table == pages.WholeFile {
			return nil
		}
		req.Ranges = append(req.Ranges, repairRange{d.Table, d.From, d.To})
	}
	return req
}

// repair sends the correct contents of the requested ranges.
func (c *transferSender) repair(req *repairRequest) error {
	c.out.header(&transferHeader{Kind: command.CopyRange, Format: schema.Format, Revision: req.Revision, Lineage: req.Lineage})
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
		if c.out.bytes > maxRepairBytes {
			return command.ErrNotReady.With("the corrupt ranges are too large for a partial repair")
		}
	}
	ver := c.s.current.Load()
	c.out.json(frameState, transferState{Meta: ver.meta})
	return c.out.end()
}

// historyRange writes the changes in the history range r. It omits changes that are later than the
// revision passed as through.
func (c *pageSource) historyRange(r *repairRange, through uint64) error {
	from, n := schema.PositionFromBound(r.From), uint64(0)
	err := c.read(func(v *View) error {
		return v.walk(from, through, func(at schema.Position, enc []byte) (bool, error) {
			key := at.Bytes()
			if !r.has(key[:]) {
				return false, nil
			}
			c.page = schema.AppendChange(c.page, at, enc)
			n++
			return len(c.page) <= maxRepairBytes, nil
		})
	})
	if err != nil || n == 0 {
		return err
	}
	return c.out.writeHistory(c.page, n)
}

// pointerRange writes the pointers that the keys in the range r had at the given revision.
func (c *pageSource) pointerRange(r *repairRange, at uint64) error {
	n := uint64(0)
	err := c.read(func(v *View) error {
		if err := v.checkReadable(at); err != nil {
			return err
		}
		add := func(key string, l located) (bool, error) {
			if !r.has(schema.BytesOf(key)) {
				return false, nil
			}
			l, ok, err := v.asOf(key, l, at)
			if err == nil && ok {
				c.page = schema.AppendPointer(c.page, key, l.pointer())
				n++
			}
			return len(c.page) <= maxRepairBytes, err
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
	return c.out.writePointers(c.page, n)
}

// repairSink collects the pages of a repair in memory.
type repairSink struct {
	changes map[schema.Position][]byte
	keys    map[string]repairPointer
	size    int
	// oldest is the revision from which the peer has all records. Below it, the peer has only the
	// records that are still current.
	oldest uint64
	// dropped is the revision from which this node should have all records.
	dropped uint64
}

type repairPointer struct {
	encoded []byte
	deleted bool
}

func (t *repairSink) buffer() []byte { return nil }

func (t *repairSink) grow(page []byte) error {
	if t.size += len(page); t.size > 2*maxRepairBytes {
		return command.ErrCorrupt.With("state transfer: the repair exceeds %d bytes", 2*maxRepairBytes)
	}
	return nil
}

func (t *repairSink) history(page []byte) error {
	if err := t.grow(page); err != nil {
		return err
	}
	return schema.EachChange(page, func(at schema.Position, enc []byte) error {
		var c schema.Change
		t.changes[at] = enc
		return c.Decode(at, enc, "")
	})
}

func (t *repairSink) pointers(page []byte) error {
	if err := t.grow(page); err != nil {
		return err
	}
	return schema.EachPointer(page, func(key, pointer []byte, deleted bool) error {
		_, err := schema.DecodePointerIn(deleted, key, pointer)
		t.keys[string(key)] = repairPointer{pointer, deleted}
		return err
	})
}

// receiveRange receives a repair and applies it.
func (s *State) receiveRange(in *transferReader, h *transferHeader) error {
	file, req := s.current.Load().file, s.newRepairRequest()
	if req == nil {
		return command.ErrNotReady.With("there is nothing to repair")
	}
	t := &repairSink{changes: map[schema.Position][]byte{}, keys: map[string]repairPointer{}}
	state, err := in.body(t)
	if err != nil {
		return err
	}
	t.oldest, t.dropped = min(state.Meta.Oldest, req.Oldest), req.Oldest
	return s.retryWhileFull(func() error { return s.putRanges(file, h, req, t) })
}

// putRanges writes the received ranges to file, unless they may have changed since the request.
func (s *State) putRanges(file *stateFile, h *transferHeader, req *repairRequest, t *repairSink) error {
	s.flushing.Lock()
	defer s.flushing.Unlock()
	ver, m := s.current.Load(), &s.durable.Load().meta
	if ver.file != file || !s.repairApplies(h, req, m) {
		return command.ErrNotReady.With("the state file advanced from revision %d to %d during the repair; try again", h.Revision, m.Revision)
	}
	if ver.immutable != nil && ver.file != s.unwritable.Load() && s.Err() == nil {
		return disk.ErrNoSpace // a partial flush is waiting for space
	}
	// More corruption may have been found since the request. Repair only the ranges that were
	// received.
	req.Ranges = slices.DeleteFunc(req.Ranges, func(r repairRange) bool { return !t.hasDataFor(&r) })
	if len(req.Ranges) == 0 {
		return command.ErrNotRepaired
	}
	if err := ver.file.repair(req, t); err != nil {
		return err
	}
	for _, r := range req.Ranges {
		ver.file.corruption.markRepaired(&pages.CorruptionError{Table: r.Table, From: r.From, To: r.To})
	}
	return nil
}

// repairApplies reports whether ranges as of h's revision are valid for a file whose metadata is m. A flush
// changes pointers, but only appends to the history. On a slow link, there is a flush during every repair.
func (s *State) repairApplies(h *transferHeader, req *repairRequest, m *schema.Meta) bool {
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

// hasDataFor reports whether anything was received for r. A corrupt range is never empty, because
// it contains at least the record in which the corruption was found.
func (t *repairSink) hasDataFor(r *repairRange) bool {
	if r.Table == string(schema.BucketHistory) {
		for at := range t.changes {
			if key := at.Bytes(); r.has(key[:]) {
				return true
			}
		}
		return false
	}
	for key := range t.keys {
		if r.has([]byte(key)) {
			return true
		}
	}
	return false
}

// repair replaces the contents of the ranges with the received data, in one transaction. A corrupt
// record that was not received is deleted, because the peer has compacted it.
func (f *stateFile) repair(req *repairRequest, t *repairSink) error {
	return f.update(func(tx *writeTx, l *schema.Local) error {
		for _, r := range req.Ranges {
			var err error
			if r.Table == string(schema.BucketHistory) {
				err = t.repairHistory(f, tx, &r, l)
			} else {
				err = t.repairPointers(f, tx, &r)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

func (t *repairSink) repairHistory(f *stateFile, tx *writeTx, r *repairRange, l *schema.Local) error {
	history := tx.table(schema.BucketHistory)
	least := schema.Position{Rev: max(t.oldest, t.dropped)}.Bytes() // below this, the number of lost records is unknown
	marks, err := history.ClearCorruptLeaves(f.handle, r.From, r.To, least[:])
	if err != nil {
		return err
	}
	var bad [][]byte
	cursor, err := history.Cursor()
	if err != nil {
		return err
	}
	for err = cursor.Seek(r.From); err == nil && cursor.Key != nil && r.has(cursor.Key); err = cursor.Next() {
		k, v := cursor.Key, cursor.Value
		if len(v) == 0 && slices.ContainsFunc(marks, func(mark []byte) bool { return bytes.Equal(mark, k) }) {
			if err := history.Delete(k); err != nil {
				return err
			}
			continue
		}
		at, err := schema.DecodePosition(k)
		if err == nil {
			if _, ok := t.changes[at]; ok {
				continue // it is overwritten below
			}
			if err = schema.VerifyChange(at, v); err == nil {
				continue // the peer has compacted it, but it is intact here
			}
			if at.Rev >= t.oldest {
				return command.ErrNotRepaired
			}
		}
		bad = append(bad, bytes.Clone(k))
	}
	if err != nil {
		return err
	}
	for _, k := range bad {
		if err := history.Delete(k); err != nil {
			return err
		}
		l.Records--
	}
	history.FillPercent = 1
	for _, at := range slices.SortedFunc(maps.Keys(t.changes), schema.ComparePositions) {
		key := at.Bytes()
		if !r.has(key[:]) {
			continue
		}
		if there, err := history.Get(key[:]); err != nil {
			return err
		} else if there == nil {
			if needed, err := t.needed(tx, at); err != nil {
				return err
			} else if !needed {
				continue
			}
		}
		// Local.Records stays unchanged, because it still counts a record that was lost.
		if err := history.Put(key[:], t.changes[at]); err != nil {
			return err
		}
	}
	return nil
}

// needed reports whether a received change belongs in the file. The peer may still have records
// that this node has already dropped.
func (t *repairSink) needed(tx *writeTx, at schema.Position) (bool, error) {
	var c schema.Change
	if at.Rev >= t.oldest || c.Decode(at, t.changes[at], "") != nil || c.Table != schema.TableKV {
		return true, nil
	}
	pointer, err := tx.table(schema.BucketKeys).Get(schema.BytesOf(c.Rec.Key))
	if err != nil {
		return false, err
	}
	p, err := schema.DecodePointer(schema.BytesOf(c.Rec.Key), pointer)
	return err != nil || p.At == at, nil
}

// repairPointers replaces the pointers in a key range, in both the keys and the tombs table, with
// the received pointers.
func (t *repairSink) repairPointers(f *stateFile, tx *writeTx, r *repairRange) error {
	keys, tombs := tx.table(schema.BucketKeys), tx.table(schema.BucketTombs)
	for _, b := range [...]*pages.WriteTable{keys, tombs} {
		if string(b.Name) == r.Table {
			if _, err := b.ClearCorruptLeaves(f.handle, r.From, r.To, nil); err != nil {
				return err
			}
		}
		var gone [][]byte
		cursor, err := b.Cursor()
		if err != nil {
			return err
		}
		for err = cursor.Seek(r.From); err == nil && cursor.Key != nil && r.has(cursor.Key); err = cursor.Next() {
			gone = append(gone, bytes.Clone(cursor.Key))
		}
		if err != nil {
			return err
		}
		for _, k := range gone {
			if err := b.Delete(k); err != nil {
				return err
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(t.keys)) {
		if p := t.keys[key]; r.has([]byte(key)) {
			if err := putPointer(keys, tombs, []byte(key), p.encoded, p.deleted, false); err != nil {
				return err
			}
		}
	}
	return nil
}
