package schema

import (
	"encoding/binary"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// Pointer is the value that the keys and tombs buckets hold for a key. It has the position of the
// key's last change, and enough of that change to overwrite the value without reading it. A Pointer
// is derived from the change alone.
//
// It is stored as
//
//	rev | k | [ rev - created | flags | size<<1 + has more | sum (4) ] | checksum (4)
//
// The middle part is omitted if the key is deleted. Numbers are uvarints. The checksum is the
// CRC-32C of the preceding bytes and the key.
type Pointer struct {
	At      Position
	Deleted bool
	// The remaining fields are copied from the record, and are set only if the key exists.
	Created uint64
	Flags   uint64
	Size    uint64 // length of the value
	Sum     uint32 // CRC-32C of the value
	HasMore bool   // the record has a session, a lock index or a TTL, which the pointer omits
}

// Pointer returns the pointer to c.
func (c *Change) Pointer() Pointer {
	if c.Deleted {
		return Pointer{At: c.At, Deleted: true}
	}
	sum := c.valueSum
	if sum == 0 {
		sum = bytesutil.CRC32C(0, c.Rec.Value)
	}
	return Pointer{
		At: c.At, Created: c.Rec.CreateRevision, Flags: c.Rec.Flags,
		Size: uint64(len(c.Rec.Value)), Sum: sum,
		HasMore: c.Rec.LockIndex != 0 || c.Rec.Session != "" || c.Rec.TTL != 0,
	}
}

// Differs reports whether value or flags certainly differ from the key's. If it returns false, they
// may still differ.
func (p *Pointer) Differs(value []byte, flags uint64) bool {
	return p.Flags != flags || p.Size != uint64(len(value)) || p.Sum != bytesutil.CRC32C(0, value)
}

// MaxPointerSize is an upper bound on the size of an encoded pointer.
const MaxPointerSize = 5*binary.MaxVarintLen64 + 2*4

// EncodePointer appends the encoded pointer to c to dst.
func EncodePointer(dst []byte, c *Change) []byte {
	p := c.Pointer()
	return p.Append(dst, BytesOf(c.Rec.Key))
}

// Append appends the encoding of p, as the pointer of key, to dst.
func (p *Pointer) Append(dst, key []byte) []byte {
	start := len(dst)
	dst = binary.AppendUvarint(dst, p.At.Rev)
	dst = binary.AppendUvarint(dst, uint64(p.At.K))
	if !p.Deleted {
		dst = binary.AppendUvarint(dst, p.At.Rev-p.Created)
		dst = binary.AppendUvarint(dst, p.Flags)
		size := p.Size << 1
		if p.HasMore {
			size++
		}
		dst = binary.AppendUvarint(dst, size)
		dst = binary.BigEndian.AppendUint32(dst, p.Sum)
	}
	return binary.BigEndian.AppendUint32(dst, pointerSum(key, dst[start:]))
}

// DecodePointer decodes and verifies the pointer b of key.
func DecodePointer(key, b []byte) (p Pointer, err error) {
	n := len(b) - 4
	if n < 0 || binary.BigEndian.Uint32(b[n:]) != pointerSum(key, b[:n]) {
		return Pointer{}, command.ErrCorrupt.With("checksum mismatch in the pointer of key %q", key)
	}
	f := bytesutil.Fields{Left: b[:n]}
	p.At = Position{Rev: f.Uvarint(), K: uint32(f.Uvarint())}
	p.Deleted = len(f.Left) == 0
	if !p.Deleted {
		p.Created = p.At.Rev - f.Uvarint()
		p.Flags = f.Uvarint()
		size := f.Uvarint()
		p.Size, p.HasMore = size>>1, size&1 == 1
		if sum := f.Take(4); sum != nil {
			p.Sum = binary.BigEndian.Uint32(sum)
		}
	}
	if f.Failed() || len(f.Left) > 0 {
		return Pointer{}, command.ErrCorrupt.With("invalid fields in the pointer of key %q", key)
	}
	return p, nil
}

// DecodePointerIn is like DecodePointer, but also checks that the pointer is in the right bucket.
// deleted is true for the tombs bucket.
func DecodePointerIn(deleted bool, key, b []byte) (Pointer, error) {
	p, err := DecodePointer(key, b)
	if err == nil && p.Deleted != deleted {
		err = command.ErrCorrupt.With("pointer of key %q belongs in the other table", key)
	}
	return p, err
}

func pointerSum(key, b []byte) uint32 {
	return bytesutil.CRC32C(bytesutil.CRC32C(0, b), key)
}

// A pointer page is the unit in which a state transfer carries keys. Each entry is
//
//	length of the key, with the top bit set if the key is deleted (2) |
//	length of the pointer (1) | pointer | key
const (
	PointerHeadSize = 2 + 1
	pointerDeleted  = 1 << 15
)

// AppendPointer appends an entry to a pointer page.
func AppendPointer(page []byte, key string, p Pointer) []byte {
	n := uint16(len(key))
	if p.Deleted {
		n |= pointerDeleted
	}
	page = append(binary.BigEndian.AppendUint16(page, n), 0)
	start := len(page)
	page = p.Append(page, BytesOf(key))
	page[start-1] = byte(len(page) - start)
	return append(page, key...)
}

// PointerEntrySize returns the size of the entry of a pointer page that starts with head, which must
// have at least PointerHeadSize bytes.
func PointerEntrySize(head []byte) int {
	return PointerHeadSize + int(head[2]) + int(binary.BigEndian.Uint16(head)&^pointerDeleted)
}

// CountPointers returns the number of entries in a pointer page, up to the first malformed entry.
func CountPointers(page []byte) (n uint64) {
	_ = EachPointer(page, func(_, _ []byte, _ bool) error { n++; return nil })
	return n
}

// EachPointer calls fn for each entry of a pointer page. The arguments share memory with the page.
func EachPointer(page []byte, fn func(key, pointer []byte, deleted bool) error) error {
	for len(page) > 0 {
		if len(page) < PointerHeadSize {
			return command.ErrCorrupt.With("a page of keys ends within a pointer")
		}
		n := binary.BigEndian.Uint16(page)
		name := PointerHeadSize + int(page[2])
		size := name + int(n&^pointerDeleted)
		if size == name || size > len(page) {
			return command.ErrCorrupt.With("a page of keys ends within a key")
		}
		if err := fn(page[name:size:size], page[PointerHeadSize:name:name], n&pointerDeleted != 0); err != nil {
			return err
		}
		page = page[size:]
	}
	return nil
}
