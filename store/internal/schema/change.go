package schema

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// Position identifies the K-th change of revision Rev, counting from 0. Revisions start at 1, so
// the zero Position means "no change".
type Position struct {
	Rev uint64
	K   uint32
}

// PositionSize is the size of an encoded Position.
const PositionSize = 8 + 4

// Less reports whether p is earlier in the history than o.
func (p Position) Less(o Position) bool {
	return p.Rev < o.Rev || (p.Rev == o.Rev && p.K < o.K)
}

// IsZero reports whether p refers to no change.
func (p Position) IsZero() bool { return p.Rev == 0 }

// Bytes encodes p as a key of the history bucket. The encoding is big-endian, so keys sort in
// history order.
func (p Position) Bytes() (b [PositionSize]byte) {
	binary.BigEndian.PutUint64(b[:], p.Rev)
	binary.BigEndian.PutUint32(b[8:], p.K)
	return b
}

// DecodePosition is the inverse of Position.Bytes.
func DecodePosition(b []byte) (Position, error) {
	if len(b) != PositionSize {
		return Position{}, command.ErrCorrupt.With("history key of %d bytes", len(b))
	}
	return Position{Rev: binary.BigEndian.Uint64(b), K: binary.BigEndian.Uint32(b[8:])}, nil
}

// PositionFromBound decodes a bound of a history range as a position. Unlike DecodePosition it
// accepts any length, because a corrupt page may have truncated the bound.
func PositionFromBound(b []byte) Position {
	var full [PositionSize]byte
	copy(full[:], b)
	p, _ := DecodePosition(full[:])
	return p
}

// ComparePositions orders positions for slices.SortFunc.
func ComparePositions(a, b Position) int {
	if a.Rev != b.Rev {
		return cmp.Compare(a.Rev, b.Rev)
	}
	return cmp.Compare(a.K, b.K)
}

// Table identifies the part of the state that a change belongs to. Its values are part of the file
// format.
type Table byte

// The tables hold keys, members, and the cluster's identity.
const (
	TableKV      Table = 0
	TableMember  Table = 1
	TableCluster Table = 2
)

const (
	opSet    = 1
	opDelete = 2
	// opExpiring is a flag that is set if a TTL precedes the value.
	opExpiring = 4
	// opAuthored is a flag that is set if an author follows.
	opAuthored = 8
)

// Change is one record of the history. It holds the new state of a key and the position of the
// key's previous change. A Change is immutable once its revision is complete.
type Change struct {
	At, Prev Position
	Table    Table
	Deleted  bool
	bodyAt   uint8  // offset of the body in Enc
	valueSum uint32 // CRC-32C of the value if Encode has computed it, and otherwise 0
	// Rec is the key's record after the change. For a delete, only Key and ModifyRevision are set.
	// Rec.Value, and the Key of a delete, share memory with Enc.
	Rec command.Record
	// Enc is the encoded change, which is stored under its position:
	//
	//	CRC-32C of the position and all that follows (4) | header, if K is 0 | body
	//
	// The header is
	//
	//	lineage (16) | stamp | wall | changes | bytes
	//
	// and the body is
	//
	//	table<<4|op (1) | [ author ] | Prev.Rev | Prev.K | key
	//	[ created | flags | lock index | session | [ TTL ] | value ]   unless deleted
	//
	// Numbers are uvarints, and strings are a uvarint length followed by the bytes.
	Enc []byte
}

// Header is stored with the first change of each revision. It records the revision's time and the
// amount of history before it, so that a binary search can find a revision by time, count or size.
type Header struct {
	Lineage command.Lineage
	Stamp   command.Stamp
	Wall    int64  // Unix nanoseconds
	Changes uint64 // number of changes ever made before this revision
	Bytes   uint64 // total encoded size of those changes
}

// Created reports whether the key did not exist before the change's revision.
func (c *Change) Created() bool {
	return !c.Deleted && c.Rec.CreateRevision == c.At.Rev && c.Prev.Rev < c.At.Rev
}

// Body returns the part of the encoding that the lineage covers.
func (c *Change) Body() []byte { return c.Enc[c.bodyAt:] }

// Lineage returns the lineage of the change's revision. It is valid only if c.At.K is 0.
func (c *Change) Lineage() (l command.Lineage) {
	copy(l[:], c.Enc[4:])
	return l
}

// Header returns the header of the change's revision. It is valid only if c.At.K is 0.
func (c *Change) Header() (h Header) {
	f := bytesutil.Fields{Left: c.Enc[4:]}
	h.decode(&f)
	return h
}

func (h *Header) decode(f *bytesutil.Fields) {
	copy(h.Lineage[:], f.Take(len(h.Lineage)))
	h.Stamp, h.Wall = command.Stamp(f.Uvarint()), int64(f.Uvarint())
	h.Changes, h.Bytes = f.Uvarint(), f.Uvarint()
}

func (h *Header) append(b []byte) []byte {
	b = append(b, h.Lineage[:]...)
	b = binary.AppendUvarint(b, uint64(h.Stamp))
	b = binary.AppendUvarint(b, uint64(h.Wall))
	b = binary.AppendUvarint(b, h.Changes)
	return binary.AppendUvarint(b, h.Bytes)
}

// Author returns the encoded author of the change, or nil if none was recorded.
func (c *Change) Author() []byte {
	if c.Enc[c.bodyAt]&opAuthored == 0 {
		return nil
	}
	f := bytesutil.Fields{Left: c.Enc[c.bodyAt+1:]}
	return f.Bytes()
}

// MaxSize returns an upper bound on the size of c's encoding with the given author.
func (c *Change) MaxSize(author []byte) int {
	return 4 + len(command.Lineage{}) + 1 + 14*binary.MaxVarintLen64 +
		len(author) + len(c.Rec.Key) + len(c.Rec.Session) + len(c.Rec.Value)
}

// Encode appends c's encoding to b and returns the result. It leaves room for the lineage and the
// checksum, which Seal fills in. Afterwards c.Enc, and the parts of c.Rec that share memory with
// it, refer to the result. The header h is used only if c.At.K is 0, and author may be nil.
func (c *Change) Encode(b []byte, h Header, author []byte) []byte {
	start := len(b)
	b = append(b, 0, 0, 0, 0)
	if c.At.K == 0 {
		b = h.append(b)
	}
	c.bodyAt = uint8(len(b) - start)

	op := byte(opSet)
	if c.Deleted {
		op = opDelete
	} else if c.Rec.TTL != 0 {
		op |= opExpiring
	}
	if len(author) > 0 {
		b = append(b, byte(c.Table)<<4|op|opAuthored)
		b = bytesutil.AppendText(b, author)
	} else {
		b = append(b, byte(c.Table)<<4|op)
	}

	b = binary.AppendUvarint(b, c.Prev.Rev)
	b = binary.AppendUvarint(b, uint64(c.Prev.K))
	b = bytesutil.AppendText(b, c.Rec.Key)
	if !c.Deleted {
		b = binary.AppendUvarint(b, c.Rec.CreateRevision)
		b = binary.AppendUvarint(b, c.Rec.Flags)
		b = binary.AppendUvarint(b, c.Rec.LockIndex)
		b = bytesutil.AppendText(b, c.Rec.Session)
		if c.Rec.TTL != 0 {
			b = binary.AppendUvarint(b, uint64(c.Rec.TTL))
		}
		b = bytesutil.AppendText(b, c.Rec.Value)
		n := len(c.Rec.Value)
		c.Rec.Value = b[len(b)-n : len(b) : len(b)]
		c.valueSum = bytesutil.CRC32C(0, c.Rec.Value)
	}

	c.Enc = b[start:len(b):len(b)]
	if c.Deleted {
		c.Rec.Key = StringOf(c.Enc[len(c.Enc)-len(c.Rec.Key):])
	}
	return b
}

// Seal writes the checksum into the encoding, and also the lineage if c.At.K is 0.
func (c *Change) Seal(l command.Lineage) {
	if c.At.K == 0 {
		copy(c.Enc[4:], l[:])
	}
	binary.BigEndian.PutUint32(c.Enc, changeSum(c.At, c.Enc[4:]))
}

// Decode sets c to the change that is stored as enc at the given position. c shares memory with
// enc. If key is not empty, the change must belong to that key, and Decode uses key instead of
// allocating a copy. Any mismatch is reported as command.ErrCorrupt.
func (c *Change) Decode(at Position, enc []byte, key string) error {
	if err := VerifyChange(at, enc); err != nil {
		return err
	}
	err := c.DecodeUnverified(at, enc)
	if key != "" && c.Rec.Key == key {
		c.Rec.Key = key
		return err
	}
	c.Rec.Key = strings.Clone(c.Rec.Key)
	if err == nil && key != "" {
		return command.ErrCorrupt.With("revision %d.%d belongs to key %q, not %q", at.Rev, at.K, c.Rec.Key, key)
	}
	return err
}

// DecodeUnverified is like Decode, but skips the checksum, and c's key also shares memory with enc.
func (c *Change) DecodeUnverified(at Position, enc []byte) error {
	f := bytesutil.Fields{Left: enc[min(4, len(enc)):]}
	if at.K == 0 {
		var h Header
		h.decode(&f)
	}
	bodyAt := uint8(len(enc) - len(f.Left))
	kind := f.Byte()
	*c = Change{At: at, Table: Table(kind >> 4), Enc: enc, bodyAt: bodyAt}
	if kind&opAuthored != 0 {
		f.Bytes()
	}
	op := kind & 0xf &^ opAuthored
	c.Deleted = op == opDelete
	c.Prev = Position{Rev: f.Uvarint(), K: uint32(f.Uvarint())}
	c.Rec.Key = StringOf(f.Bytes())
	c.Rec.ModifyRevision = at.Rev
	if !c.Deleted {
		c.Rec.CreateRevision = f.Uvarint()
		c.Rec.Flags = f.Uvarint()
		c.Rec.LockIndex = f.Uvarint()
		c.Rec.Session = string(f.Bytes())
		if op == opSet|opExpiring {
			op, c.Rec.TTL = opSet, time.Duration(f.Uvarint())
		}
		c.Rec.Value = f.Bytes()
	}
	switch {
	case f.Failed() || len(f.Left) > 0:
		return command.ErrCorrupt.With("invalid fields in revision %d.%d", at.Rev, at.K)
	case (op != opSet && op != opDelete) || c.Table > TableCluster:
		return command.ErrCorrupt.With("kind %#x of revision %d.%d is not known", kind, at.Rev, at.K)
	}
	return nil
}

// VerifyChange verifies the checksum of an encoded change.
func VerifyChange(at Position, enc []byte) error {
	if len(enc) <= 4 || binary.BigEndian.Uint32(enc) != changeSum(at, enc[4:]) {
		return command.ErrCorrupt.With("checksum mismatch in revision %d.%d", at.Rev, at.K)
	}
	return nil
}

// changeSum returns the checksum of a change. It covers the position, so a record under the wrong
// position is detected like a flipped bit.
func changeSum(at Position, b []byte) uint32 {
	// Hash the position inline, because a slice passed to package crc32 escapes to the heap.
	sum := ^uint32(0)
	for _, v := range at.Bytes() {
		sum = bytesutil.Castagnoli[byte(sum)^v] ^ sum>>8
	}
	return bytesutil.CRC32C(^sum, b)
}

// Public converts c to the form that the API uses. wall is the time of its revision in Unix
// nanoseconds, or 0 if unknown.
func (c *Change) Public(wall int64) command.Change {
	p := command.Change{
		At: command.Position{Revision: c.At.Rev, K: c.At.K}, Prev: command.Position{Revision: c.Prev.Rev, K: c.Prev.K},
		Deleted: c.Deleted, Record: c.Rec, Author: c.Author(),
	}
	if wall != 0 {
		p.Wall = time.Unix(0, wall)
	}
	return p
}

// PointOf returns the point in time of revision rev, whose header is h. The cluster and the epoch
// are copied from the moment that is passed in.
func (h *Header) PointOf(of command.PointInTime, rev uint64) command.PointInTime {
	of.Revision, of.Lineage, of.Time, of.Stamp = rev, hex.EncodeToString(h.Lineage[:]), time.Unix(0, h.Wall).UTC(), h.Stamp
	return of
}

// ExtendLineage returns the lineage hash of revision rev. It computes the hash from l, the lineage
// of the previous revision, and from the changes that rev consists of.
func ExtendLineage(l Digest, rev uint64, changes []*Change) Digest {
	h := sha256.New() // stays on the stack unless it is passed to a function
	var sum [sha256.Size]byte
	_, _ = h.Write(binary.BigEndian.AppendUint64(append(sum[:0], l[:]...), rev))
	for _, c := range changes {
		_, _ = h.Write(c.Body()) // hashes in chunks, so the garbage collector can preempt it
	}
	return Digest(h.Sum(sum[:0]))
}

// ChangeHeadSize is the size of the fixed part of an entry in a history page. A history page is the
// unit in which state transfers and journals carry changes. Each entry is
//
//	position (12) | length (4) | encoded change
const ChangeHeadSize = PositionSize + 4

// AppendChange appends an entry to a history page.
func AppendChange(page []byte, at Position, enc []byte) []byte {
	b := at.Bytes()
	page = append(page, b[:]...)
	page = binary.BigEndian.AppendUint32(page, uint32(len(enc)))
	return append(page, enc...)
}

// EachChange calls fn for each entry of a history page. enc shares memory with the page.
func EachChange(page []byte, fn func(at Position, enc []byte) error) error {
	for len(page) > 0 {
		if len(page) < ChangeHeadSize {
			return command.ErrCorrupt.With("state transfer: a page of history ends within a header")
		}
		at, err := DecodePosition(page[:PositionSize])
		if err != nil {
			return err
		}
		n := binary.BigEndian.Uint32(page[PositionSize:])
		page = page[ChangeHeadSize:]
		if uint64(n) > uint64(len(page)) {
			return command.ErrCorrupt.With("state transfer: a page of history ends within revision %d.%d", at.Rev, at.K)
		}
		if err := fn(at, page[:n:n]); err != nil {
			return err
		}
		page = page[n:]
	}
	return nil
}

// CountChanges returns the number of entries in a history page, up to the first malformed entry.
func CountChanges(page []byte) (n uint64) {
	_ = EachChange(page, func(Position, []byte) error { n++; return nil })
	return n
}
