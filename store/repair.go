package store

import (
	"bytes"
	"maps"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/disk"
)

// A state of which only some ranges are damaged asks for those alone: what
// another state of the same history holds there, as of the revision at which the
// damaged file stands. Records and pointers carry checksums over where they
// belong, so what comes is what was written once.

// repairAsk is the part of a copy request that names damaged ranges of a file.
type repairAsk struct {
	// Revision and Lineage are those at which the file stands.
	Revision uint64 `json:"revision"`
	Lineage  digest `json:"lineage"`
	// Oldest is the asker's compaction point: a delete above it may be forgotten
	// by who is further, but not by the asker.
	Oldest uint64        `json:"oldest"`
	Ranges []repairRange `json:"ranges"`
}

// repairRange is from one key of a table to another, which is not part of it; nil
// is the end.
type repairRange struct {
	Table string `json:"table"`
	From  []byte `json:"from"`
	To    []byte `json:"to"`
}

func (r *repairRange) has(key []byte) bool {
	return bytes.Compare(key, r.From) >= 0 && (r.To == nil || bytes.Compare(key, r.To) < 0)
}

// repairBytes bounds what a repair brings: it is taken in in one transaction.
const repairBytes = 32 << 20

// repairRequest names what is damaged, nil when nothing is or when ranges do not
// help.
func (s *State) repairRequest() *repairAsk {
	found := s.current.Load().file.damage.ranges()
	if len(found) == 0 {
		return nil
	}
	m := &s.durable.Load().meta
	if s.unwritable.Load() == s.current.Load().file {
		return nil // nothing more is written to it
	}
	if s.floor() > m.Oldest {
		return nil // others have more in these ranges than belongs here
	}
	ask := &repairAsk{Revision: m.Revision, Lineage: m.Lineage, Oldest: m.Oldest}
	for _, d := range found {
		if d.table == tableFile {
			return nil
		}
		ask.Ranges = append(ask.Ranges, repairRange{d.table, d.from, d.to})
	}
	return ask
}

// repairFits reports whether this state can answer: it keeps the revision of the
// asker's file, and has forgotten nothing that the asker may not forget yet.
func (s *State) repairFits(ask *repairAsk) bool {
	l, err := s.LineageAt(ask.Revision)
	return err == nil && l == command.Lineage(ask.Lineage) && s.OldestRevision() <= ask.Oldest
}

// repair sends what the asker's file should hold in the ranges it named.
func (c *copySender) repair(ask *repairAsk) error {
	c.out.header(&copyHeader{Kind: command.CopyRange, Format: stateFormat, Revision: ask.Revision, Lineage: ask.Lineage})
	for _, r := range ask.Ranges {
		var err error
		if r.Table == string(bucketHistory) {
			err = c.source.historyRange(&r, ask.Revision)
		} else {
			err = c.source.pointerRange(&r, ask.Revision)
		}
		if err != nil {
			return err
		}
		if c.out.bytes > repairBytes {
			return command.ErrNotReady.With("the damaged ranges hold more than a repair brings")
		}
	}
	snap := c.s.current.Load()
	c.out.json(frameState, copyState{Meta: snap.meta})
	return c.out.end()
}

// historyRange hands on the changes of a range of history, up to a revision.
func (c *copySource) historyRange(r *repairRange, through uint64) error {
	from, n := positionFrom(r.From), uint64(0)
	err := c.read(func(v *View) error {
		return v.walk(from, through, func(at position, enc []byte) (bool, error) {
			key := at.bytes()
			if !r.has(key[:]) {
				return false, nil
			}
			c.page = appendChange(c.page, at, enc)
			n++
			return len(c.page) <= repairBytes, nil
		})
	})
	if err != nil || n == 0 {
		return err
	}
	return c.out.writeHistory(c.page, n)
}

// pointerRange hands on what the keys of a range led to at a revision.
func (c *copySource) pointerRange(r *repairRange, at uint64) error {
	n := uint64(0)
	err := c.read(func(v *View) error {
		if err := v.kept(at); err != nil {
			return err
		}
		add := func(key string, l located) (bool, error) {
			if !r.has(bytesOf(key)) {
				return false, nil
			}
			l, ok, err := v.asOf(key, l, at)
			if err == nil && ok {
				c.page = appendPointer(c.page, key, l.pointer())
				n++
			}
			return len(c.page) <= repairBytes, err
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

// positionFrom is the position a bound of history stands for, which a bad page
// may have cut short.
func positionFrom(b []byte) position {
	var full [positionSize]byte
	copy(full[:], b)
	p, _ := positionOf(full[:])
	return p
}

// repairTaker gathers what a repair brings.
type repairTaker struct {
	changes map[position][]byte
	keys    map[string]repairPointer
	size    int
	// oldest: the peer has all records from this revision on, and of those below
	// it what is needed.
	oldest uint64
	// dropped: this node has all records from this revision on.
	dropped uint64
}

type repairPointer struct {
	encoded []byte
	deleted bool
}

func (t *repairTaker) buffer() []byte { return nil }

func (t *repairTaker) grow(page []byte) error {
	if t.size += len(page); t.size > 2*repairBytes {
		return command.ErrDamaged.With("copy: a repair of more than %d bytes", 2*repairBytes)
	}
	return nil
}

func (t *repairTaker) history(page []byte) error {
	if err := t.grow(page); err != nil {
		return err
	}
	return eachChange(page, func(at position, enc []byte) error {
		var c change
		t.changes[at] = enc
		return c.decode(at, enc, "")
	})
}

func (t *repairTaker) pointers(page []byte) error {
	if err := t.grow(page); err != nil {
		return err
	}
	return eachPointer(page, func(key, pointer []byte, deleted bool) error {
		_, err := decodePointerIn(deleted, key, pointer)
		t.keys[string(key)] = repairPointer{pointer, deleted}
		return err
	})
}

// receiveRange takes in a repair and puts it in place.
func (s *State) receiveRange(in *copyReader, h *copyHeader) (*meta, error) {
	file, ask := s.current.Load().file, s.repairRequest()
	if ask == nil {
		return nil, command.ErrNotReady.With("there is nothing to repair")
	}
	t := &repairTaker{changes: map[position][]byte{}, keys: map[string]repairPointer{}}
	state, err := in.body(t)
	if err != nil {
		return nil, err
	}
	t.oldest, t.dropped = min(state.Meta.Oldest, ask.Oldest), ask.Oldest
	var m *meta
	err = s.onceThereIsSpace(func() (err error) {
		m, err = s.putRanges(file, h, ask, t)
		return err
	})
	return m, err
}

// putRanges mends a file with what came for it, unless it has changed since the request.
func (s *State) putRanges(file *stateFile, h *copyHeader, ask *repairAsk, t *repairTaker) (*meta, error) {
	s.flushing.Lock()
	defer s.flushing.Unlock()
	snap, m := s.current.Load(), &s.durable.Load().meta
	if snap.file != file || m.Revision != h.Revision || m.Lineage != h.Lineage {
		return nil, command.ErrNotReady.With("the file has moved on from revision %d to %d; ask again", h.Revision, m.Revision)
	}
	if snap.immutable != nil && snap.file != s.unwritable.Load() && s.Err() == nil {
		return nil, disk.ErrNoSpace // for which a flush waits, half done
	}
	// The list may have grown since the request: what did not come is not mended.
	ask.Ranges = slices.DeleteFunc(ask.Ranges, func(r repairRange) bool { return !t.brings(&r) })
	if len(ask.Ranges) == 0 {
		return nil, command.ErrNotRepaired
	}
	if err := snap.file.repair(ask, t); err != nil {
		return nil, err
	}
	for _, r := range ask.Ranges {
		snap.file.damage.mend(&damageError{table: r.Table, from: r.From, to: r.To})
	}
	return m, nil
}

// brings reports whether something came for a range. Of one that was damaged,
// there always is something: what the damage was found in.
func (t *repairTaker) brings(r *repairRange) bool {
	if r.Table == string(bucketHistory) {
		for at := range t.changes {
			if key := at.bytes(); r.has(key[:]) {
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

// repair puts what came in place of what the ranges hold, in one transaction. A
// damaged record that has not come is one that the peer has dropped, and goes.
func (f *stateFile) repair(ask *repairAsk, t *repairTaker) error {
	return f.update(func(tx *writeTx, l *local) error {
		for _, r := range ask.Ranges {
			var err error
			if r.Table == string(bucketHistory) {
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

func (t *repairTaker) repairHistory(f *stateFile, tx *writeTx, r *repairRange, l *local) error {
	history := tx.table(bucketHistory)
	least := position{rev: max(t.oldest, t.dropped)}.bytes() // below nobody knows how many records there were
	marks, err := history.empty(f, r, least[:])
	if err != nil {
		return err
	}
	var bad [][]byte
	cursor, err := history.cursor()
	if err != nil {
		return err
	}
	for err = cursor.seek(r.From); err == nil && cursor.k != nil && r.has(cursor.k); err = cursor.next() {
		k, v := cursor.k, cursor.v
		if len(v) == 0 && slices.ContainsFunc(marks, func(mark []byte) bool { return bytes.Equal(mark, k) }) {
			if err := history.Delete(k); err != nil {
				return err
			}
			continue
		}
		at, err := positionOf(k)
		if err == nil {
			if _, ok := t.changes[at]; ok {
				continue // about to be written anew
			}
			if err = checkChange(at, v); err == nil {
				continue // the peer has dropped it, here it is still sound
			}
			if at.rev >= t.oldest {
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
	for _, at := range slices.SortedFunc(maps.Keys(t.changes), comparePositions) {
		key := at.bytes()
		if !r.has(key[:]) {
			continue
		}
		if there, err := history.get(key[:]); err != nil {
			return err
		} else if there == nil {
			if needed, err := t.needed(tx, at); err != nil {
				return err
			} else if !needed {
				continue
			}
		}
		// Also one that was lost is counted in local still.
		if err := history.Put(key[:], t.changes[at]); err != nil {
			return err
		}
	}
	return nil
}

// needed reports whether a change that came belongs into the file: the peer may
// not have dropped yet what this node has.
func (t *repairTaker) needed(tx *writeTx, at position) (bool, error) {
	var c change
	if at.rev >= t.oldest || c.decode(at, t.changes[at], "") != nil || c.table != tableKV {
		return true, nil
	}
	pointer, err := tx.table(bucketKeys).get(bytesOf(c.rec.Key))
	if err != nil {
		return false, err
	}
	p, err := decodePointer(bytesOf(c.rec.Key), pointer)
	return err != nil || p.at == at, nil
}

func comparePositions(a, b position) int {
	switch {
	case a.less(b):
		return -1
	case b.less(a):
		return 1
	}
	return 0
}

// repairPointers makes the keys of a range, in both tables, lead to what came for
// them.
func (t *repairTaker) repairPointers(f *stateFile, tx *writeTx, r *repairRange) error {
	keys, tombs := tx.table(bucketKeys), tx.table(bucketTombs)
	for _, b := range [...]*writeTable{keys, tombs} {
		if string(b.name) == r.Table {
			if _, err := b.empty(f, r, nil); err != nil {
				return err
			}
		}
		var gone [][]byte
		cursor, err := b.cursor()
		if err != nil {
			return err
		}
		for err = cursor.seek(r.From); err == nil && cursor.k != nil && r.has(cursor.k); err = cursor.next() {
			gone = append(gone, bytes.Clone(cursor.k))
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
