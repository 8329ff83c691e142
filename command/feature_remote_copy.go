package command

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// RemoteCopy writes keys that come from another store.
//
// If Mirror is empty, each write has its own condition, and Result.Txn.Errors lists the writes
// whose condition failed. So a transfer that arrives twice, or late, cannot overwrite newer
// changes.
//
// If Mirror is set, the whole transfer has one condition: the mirror's stored cursor must equal
// Expect. This fences a node that has lost the job without noticing. Cursor, unless it is empty, is
// stored atomically with the writes. Only the sender interprets it.
type RemoteCopy struct {
	Mirror         string
	Expect, Cursor []byte
	Writes         []CopiedWrite
	// KeepsPurpose records the author's purpose also with the writes that have a Written time. It needs
	// ProtocolPurposes, and earlier versions cannot decode it.
	KeepsPurpose bool
}

// CopiedWrite sets, deletes or touches one key.
type CopiedWrite struct {
	KV
	// TTL is the key's TTL, which starts with the write. It needs ProtocolFleets. A touch starts it again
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

// The encoded actions of a CopiedWrite.
const (
	copySet byte = iota
	copyDelete
	copyTouch
)

// copyHasTTL is added to the action of a write whose TTL follows the action.
const copyHasTTL byte = 0x80

// Content returns what the key contains after the write.
func (w *CopiedWrite) Content() Content { return Content{Value: w.Value, Flags: w.Flags, TTL: w.TTL} }

func (w *CopiedWrite) action() byte {
	switch {
	case w.Delete:
		return copyDelete
	case w.Touch:
		return copyTouch
	}
	return copySet
}

// MaxCursor is the maximum size of a mirror's cursor in bytes.
const MaxCursor = 64 << 10

// Kind implements Command.
func (*RemoteCopy) Kind() Kind { return KindRemoteCopy }

// Puts reports whether the transfer sets any key.
func (c *RemoteCopy) Puts() bool {
	return slices.ContainsFunc(c.Writes, func(w CopiedWrite) bool { return !w.Delete })
}

func (c *RemoteCopy) append(b []byte) []byte {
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
			b = binary.AppendUvarint(append(b, w.action()|copyHasTTL), uint64(w.TTL))
		}
		b = binary.AppendUvarint(b, w.Revision)
		b = binary.AppendVarint(b, w.Written)
		b = binary.AppendUvarint(b, w.Flags)
		b = bytesutil.AppendText(bytesutil.AppendText(b, w.Key), w.Value)
	}
	if c.KeepsPurpose {
		b = append(b, 1)
	}
	return b
}

func decodeRemoteCopy(body *reader) *RemoteCopy {
	c := &RemoteCopy{Mirror: body.string(), Expect: body.Bytes(), Cursor: body.Bytes()}
	n := body.Uvarint()
	if n > uint64(len(body.Left)) {
		body.Fail("a number of writes")
		return nil
	}
	c.Writes = make([]CopiedWrite, 0, n)
	for range n {
		action, ttl := body.Byte(), time.Duration(0)
		if action&copyHasTTL != 0 {
			action, ttl = action&^copyHasTTL, time.Duration(body.Uvarint())
		}
		c.Writes = append(c.Writes, CopiedWrite{
			TTL: ttl, Delete: action == copyDelete, Touch: action == copyTouch, Revision: body.Uvarint(), Written: body.Varint(),
			Flags: body.Uvarint(), Key: body.string(), Value: body.Bytes(),
		})
	}
	c.KeepsPurpose = len(body.Left) > 0
	if c.KeepsPurpose && body.Byte() != 1 {
		body.Fail("the end of the writes")
	}
	return c
}
