package command

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// Transfer writes keys that come from another store.
//
// If Mirror is empty, each write has its own condition, and Result.Txn.Errors lists the writes
// whose condition failed. So a transfer that arrives twice, or late, cannot overwrite newer
// changes.
//
// If Mirror is set, the whole transfer has one condition: the mirror's stored cursor must equal
// Expect. This fences a node that has lost the job without noticing. Cursor, unless it is empty, is
// stored atomically with the writes. Only the sender interprets it.
type Transfer struct {
	Mirror         string
	Expect, Cursor []byte
	Writes         []TransferWrite
}

// TransferWrite sets, deletes or touches one key.
type TransferWrite struct {
	KV
	// TTL is the key's TTL, which starts with the write. It needs LevelFleets. A touch starts it again
	// if the key has that TTL. The keys of a mirror do not expire before the mirror is released.
	TTL    time.Duration
	Delete bool
	// Touch gives the key a new revision without changing anything else, if its ModifyRevision
	// still equals Revision. A touch fails only if the key does not exist. It is ignored if Delete
	// is set. It must not be used with a mirror, where Revision is a revision of the source.
	Touch bool
	// Revision has a different meaning depending on whether the transfer belongs to a mirror.
	//
	// Without a mirror, it is the write's condition: the ModifyRevision that the key must have, or
	// 0 if the key must be absent. A key that is already in the desired state also passes.
	//
	// With a mirror, it is the revision of the change at the source. Consecutive writes with the
	// same value share one revision at the target.
	Revision uint64
	// Written is the time of the original write in nanoseconds since 1970, or 0 if it is unknown.
	Written int64
}

// The encoded actions of a TransferWrite.
const (
	transferSet byte = iota
	transferDelete
	transferTouch
)

// transferHasTTL is added to the action of a write whose TTL follows the action.
const transferHasTTL byte = 0x80

// Content returns what the key contains after the write.
func (w *TransferWrite) Content() Content { return Content{Value: w.Value, Flags: w.Flags, TTL: w.TTL} }

func (w *TransferWrite) action() byte {
	switch {
	case w.Delete:
		return transferDelete
	case w.Touch:
		return transferTouch
	}
	return transferSet
}

// MaxCursor is the maximum size of a mirror's cursor in bytes.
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
	b = bytesutil.AppendText(bytesutil.AppendText(bytesutil.AppendText(b, c.Mirror), c.Expect), c.Cursor)
	b = binary.AppendUvarint(bytesutil.GrowLarge(b, size), uint64(len(c.Writes)))
	for i := range c.Writes {
		w := &c.Writes[i]
		if w.TTL == 0 {
			b = append(b, w.action())
		} else {
			b = binary.AppendUvarint(append(b, w.action()|transferHasTTL), uint64(w.TTL))
		}
		b = binary.AppendUvarint(b, w.Revision)
		b = binary.AppendVarint(b, w.Written)
		b = binary.AppendUvarint(b, w.Flags)
		b = bytesutil.AppendText(bytesutil.AppendText(b, w.Key), w.Value)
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
		action, ttl := body.Byte(), time.Duration(0)
		if action&transferHasTTL != 0 {
			action, ttl = action&^transferHasTTL, time.Duration(body.Uvarint())
		}
		c.Writes = append(c.Writes, TransferWrite{
			TTL: ttl, Delete: action == transferDelete, Touch: action == transferTouch, Revision: body.Uvarint(), Written: body.Varint(),
			KV: KV{Flags: body.Uvarint(), Key: body.string(), Value: body.Bytes()},
		})
	}
	return c
}
