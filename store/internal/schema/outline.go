package schema

import (
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// Outline holds the fields of a Change that say what was changed. Key, Value and Author share memory with
// the encoded change.
type Outline struct {
	Table   Table
	Deleted bool
	Key     string
	Value   []byte
	Author  []byte
	Prev    Position
	Stamp   command.Stamp // set only in the first change of a revision
}

// DecodeOutline reads the outline of the change that is stored as enc at the given position. Unlike
// Change.Decode, it does not allocate. The caller must have verified the checksum.
func DecodeOutline(at Position, enc []byte) (Outline, error) {
	f := bytesutil.Fields{Left: enc[4:]}
	var h Header
	if at.K == 0 {
		h.decode(&f)
	}
	kind := f.Byte()
	var author []byte
	if kind&opAuthored != 0 {
		author = f.Bytes()
	}
	prev := Position{Rev: f.Uvarint(), K: uint32(f.Uvarint())}
	o := Outline{Table: Table(kind >> 4), Deleted: kind&0xf&^opAuthored == opDelete, Key: StringOf(f.Bytes()), Author: author, Prev: prev, Stamp: h.Stamp}
	if !o.Deleted {
		_, _, _, _ = f.Uvarint(), f.Uvarint(), f.Uvarint(), f.Bytes() // created, flags, lock index and session
		if kind&opExpiring != 0 {
			f.Uvarint()
		}
		o.Value = f.Bytes()
	}
	if f.Failed() || len(f.Left) > 0 {
		return Outline{}, command.ErrCorrupt.With("invalid fields in revision %d.%d", at.Rev, at.K)
	}
	return o, nil
}
