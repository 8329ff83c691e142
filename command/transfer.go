package command

import (
	"encoding/binary"
	"slices"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// Transfer writes keys that come from another store.
//
// Without Mirror each write has a condition of its own, and the result lists those that failed in Txn.Errors. So a
// transfer that arrives twice, or late, undoes nothing.
//
// With Mirror the whole has one condition: that the mirror's cursor is Expect. That fences a node which has lost the
// job without knowing. Cursor, unless empty, is stored together with the writes; what it means is up to the sender.
type Transfer struct {
	Mirror         string
	Expect, Cursor []byte
	Writes         []TransferWrite
}

// TransferWrite sets, deletes or touches one key.
type TransferWrite struct {
	KV
	Delete bool
	// Touch, without Delete and a mirror, gives a key that still has Revision a new one, and changes nothing else. Its
	// only condition is that the key exists.
	Touch bool
	// Revision, without a mirror, is the ModifyRevision that the key must have, 0 for an absent one. A key that is as
	// wanted already passes, too. In a mirror it is the source's: where it changes, a new revision begins here.
	Revision uint64
	// Written is when the change was first made, in nanoseconds since 1970; 0 when that is not known.
	Written int64
}

// What a TransferWrite does, as it is encoded.
const (
	transferSet byte = iota
	transferDelete
	transferTouch
)

func (w *TransferWrite) action() byte {
	switch {
	case w.Delete:
		return transferDelete
	case w.Touch:
		return transferTouch
	}
	return transferSet
}

// MaxCursor is the longest cursor of a mirror in bytes.
const MaxCursor = 64 << 10

// Kind implements Command.
func (*Transfer) Kind() Kind { return KindTransfer }

// Puts reports whether the transfer sets any key.
func (c *Transfer) Puts() bool {
	return slices.ContainsFunc(c.Writes, func(w TransferWrite) bool { return !w.Delete })
}

func (c *Transfer) append(b []byte) []byte {
	size := 0
	for i := range c.Writes {
		size += len(c.Writes[i].Key) + len(c.Writes[i].Value) + 3*binary.MaxVarintLen64
	}
	b = appendBytes(appendBytes(appendBytes(b, c.Mirror), c.Expect), c.Cursor)
	b = binary.AppendUvarint(bytesutil.GrowLarge(b, size), uint64(len(c.Writes)))
	for i := range c.Writes {
		w := &c.Writes[i]
		b = append(b, w.action())
		b = binary.AppendUvarint(b, w.Revision)
		b = binary.AppendVarint(b, w.Written)
		b = binary.AppendUvarint(b, w.Flags)
		b = appendBytes(appendBytes(b, w.Key), w.Value)
	}
	return b
}

func decodeTransfer(body *reader) *Transfer {
	c := &Transfer{Mirror: body.string(), Expect: body.Bytes(), Cursor: body.Bytes()}
	n := body.Uvarint()
	if n > uint64(len(body.Left)) {
		body.Fail("a number of writes")
		return nil
	}
	c.Writes = make([]TransferWrite, 0, n)
	for range n {
		action := body.Byte()
		c.Writes = append(c.Writes, TransferWrite{
			Delete: action == transferDelete, Touch: action == transferTouch, Revision: body.Uvarint(), Written: body.Varint(),
			KV: KV{Flags: body.Uvarint(), Key: body.string(), Value: body.Bytes()},
		})
	}
	return c
}
