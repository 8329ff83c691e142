package store

import (
	"encoding/binary"

	"github.com/holdfast-db/holdfast/command"
)

// The history is an append-only log of all changes, ordered by position. The oldest changes are in
// the file, followed by the immutable memtable and then the active one. Between the commit of a
// flush and the drop of the immutable memtable, the file and that memtable overlap. A walk
// therefore always continues from the last position that it saw.

// ChangeHeadSize is the size of the fixed part of an entry in a history page. A history page is the
// unit in which state transfers and journals carry changes. Each entry is
//
//	position (12) | length (4) | encoded change
const schemaChangeHeadSize = schemaPositionSize + 4

func schemaAppendChange(page []byte, at schemaPosition, enc []byte) []byte {
	b := at.Bytes()
	page = append(page, b[:]...)
	page = binary.BigEndian.AppendUint32(page, uint32(len(enc)))
	return append(page, enc...)
}

// walk calls fn, in order, for each change that starts at from and ends with revision through. It
// stops when fn returns false or an error. The encoding passed to fn has a verified checksum and is
// valid until the overlay is closed. through must not exceed the state's revision, because a
// missing change is reported as corruption.
func (o *overlay) walk(from schemaPosition, through uint64, fn func(at schemaPosition, enc []byte) (bool, error)) error {
	t, err := o.tx()
	if err != nil {
		return err
	}
	c, err := t.cursor(schemaBucketHistory)
	if err != nil {
		return err
	}
	key := from.Bytes()
	order := continuityFrom(from, o.floor)
	for err = c.Seek(key[:]); err == nil && c.Key != nil; err = c.Next() {
		at, err := schemaDecodePosition(c.Key)
		if err != nil {
			return t.report(corruptAt(schemaBucketHistory, c.Key, err))
		}
		if err := order.advance(at, o.floor); err != nil {
			return t.report(err)
		}
		if at.Rev > through {
			return nil
		}
		if err := schemaVerifyChange(at, c.Value); err != nil {
			return t.report(corruptChange(at, err))
		}
		if more, err := fn(at, c.Value); err != nil || !more {
			return err
		}
		from = schemaPosition{at.Rev, at.K + 1}
	}
	if err != nil {
		return t.report(corruptFile(err))
	}
	for _, l := range [...]*memtable{o.under, o.top} {
		if l == nil {
			continue
		}
		for _, c := range l.history[l.from(from):] {
			if err := order.advance(c.At, o.floor); err != nil {
				return t.report(err)
			}
			if c.At.Rev > through {
				return nil
			}
			if more, err := fn(c.At, c.Enc); err != nil || !more {
				return err
			}
			from = schemaPosition{c.At.Rev, c.At.K + 1}
		}
	}
	return t.report(order.end(through, o.floor))
}

// EachChange calls fn for each entry of a history page. enc shares memory with the page.
func schemaEachChange(page []byte, fn func(at schemaPosition, enc []byte) error) error {
	for len(page) > 0 {
		if len(page) < schemaChangeHeadSize {
			return command.ErrDamaged.With("copy: page of history ends within a header")
		}
		at, err := schemaDecodePosition(page[:schemaPositionSize])
		if err != nil {
			return err
		}
		n := binary.BigEndian.Uint32(page[schemaPositionSize:])
		page = page[schemaChangeHeadSize:]
		if uint64(n) > uint64(len(page)) {
			return command.ErrDamaged.With("copy: page of history ends within revision %d.%d", at.Rev, at.K)
		}
		if err := fn(at, page[:n:n]); err != nil {
			return err
		}
		page = page[n:]
	}
	return nil
}

// CountChanges returns the number of entries in a history page, up to the first malformed entry.
func schemaCountChanges(page []byte) (n uint64) {
	_ = schemaEachChange(page, func(schemaPosition, []byte) error { n++; return nil })
	return n
}
