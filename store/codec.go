package store

import (
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"unsafe"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// Format is the version of the state file's format. A build rejects files with a newer format.
// Formats 1 and 2 predate the first release. Their records had no times, and their pointers held
// only a position.
const schemaFormat = 3

// ExtendedFormat is Format with features that the first release does not know: changes with an
// author (Meta.Authored) or history that still has to be backfilled (Local.Floor). The higher
// number makes older builds reject the file, instead of treating it as corrupt or as complete.
const schemaExtendedFormat = 4

// Position identifies the K-th change of revision Rev, counting from 0. Revisions start at 1, so
// the zero Position means "no change".
type schemaPosition struct {
	Rev uint64
	K   uint32
}

const schemaPositionSize = 8 + 4

func (p schemaPosition) Less(o schemaPosition) bool {
	return p.Rev < o.Rev || p.Rev == o.Rev && p.K < o.K
}

func (p schemaPosition) IsZero() bool { return p.Rev == 0 }

// Bytes encodes p as a key of the history bucket. The encoding is big-endian, so keys sort in
// history order.
func (p schemaPosition) Bytes() (b [schemaPositionSize]byte) {
	binary.BigEndian.PutUint64(b[:], p.Rev)
	binary.BigEndian.PutUint32(b[8:], p.K)
	return b
}

func schemaDecodePosition(b []byte) (schemaPosition, error) {
	if len(b) != schemaPositionSize {
		return schemaPosition{}, command.ErrDamaged.With("history key of %d bytes", len(b))
	}
	return schemaPosition{Rev: binary.BigEndian.Uint64(b), K: binary.BigEndian.Uint32(b[8:])}, nil
}

// Table identifies the part of the state that a change belongs to. Its values are part of the file
// format.
type schemaTable byte

const (
	schemaTableKV      schemaTable = 0
	schemaTableMember  schemaTable = 1
	schemaTableCluster schemaTable = 2
)

const (
	opSet    = 1
	opDelete = 2
	// opAuthored is a flag that is set if an author follows.
	opAuthored = 8
)

// Change is one record of the history. It holds the new state of a key and the position of the
// key's previous change. A Change is immutable once its revision is complete.
type schemaChange struct {
	At, Prev schemaPosition
	Table    schemaTable
	Deleted  bool
	bodyAt   uint8 // offset of the body in Enc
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
	//	[ created | flags | lock index | session | value ]   unless deleted
	//
	// Numbers are uvarints, and strings are a uvarint length followed by the bytes.
	Enc []byte
}

// Header is stored with the first change of each revision. It records the revision's time and the
// amount of history before it, so that a binary search can find a revision by time, count or size.
type schemaHeader struct {
	Lineage command.Lineage
	Stamp   command.Stamp
	Wall    int64  // Unix nanoseconds
	Changes uint64 // number of changes ever made before this revision
	Bytes   uint64 // total encoded size of those changes
}

// Created reports whether the key did not exist before the change's revision.
func (c *schemaChange) Created() bool {
	return !c.Deleted && c.Rec.CreateRevision == c.At.Rev && c.Prev.Rev < c.At.Rev
}

// Body returns the part of the encoding that the lineage covers.
func (c *schemaChange) Body() []byte { return c.Enc[c.bodyAt:] }

// Lineage returns the lineage of the change's revision. It is valid only if c.At.K is 0.
func (c *schemaChange) Lineage() (l command.Lineage) {
	copy(l[:], c.Enc[4:])
	return l
}

// Header returns the header of the change's revision. It is valid only if c.At.K is 0.
func (c *schemaChange) Header() (h schemaHeader) {
	f := bytesutil.Fields{Left: c.Enc[4:]}
	h.decode(&f)
	return h
}

func (h *schemaHeader) decode(f *bytesutil.Fields) {
	copy(h.Lineage[:], f.Take(len(h.Lineage)))
	h.Stamp, h.Wall = command.Stamp(f.Uvarint()), int64(f.Uvarint())
	h.Changes, h.Bytes = f.Uvarint(), f.Uvarint()
}

func (h *schemaHeader) append(b []byte) []byte {
	b = append(b, h.Lineage[:]...)
	b = binary.AppendUvarint(b, uint64(h.Stamp))
	b = binary.AppendUvarint(b, uint64(h.Wall))
	b = binary.AppendUvarint(b, h.Changes)
	return binary.AppendUvarint(b, h.Bytes)
}

// Author returns the encoded author of the change, or nil if none was recorded.
func (c *schemaChange) Author() []byte {
	if c.Enc[c.bodyAt]&opAuthored == 0 {
		return nil
	}
	f := bytesutil.Fields{Left: c.Enc[c.bodyAt+1:]}
	return f.Bytes()
}

// MaxSize returns an upper bound on the size of c's encoding with the given author.
func (c *schemaChange) MaxSize(author []byte) int {
	return 4 + len(command.Lineage{}) + 1 + 13*binary.MaxVarintLen64 +
		len(author) + len(c.Rec.Key) + len(c.Rec.Session) + len(c.Rec.Value)
}

// Encode appends c's encoding to b and returns the result. It leaves room for the lineage and the
// checksum, which Seal fills in. Afterwards c.Enc, and the parts of c.Rec that share memory with
// it, refer to the result. The header h is used only if c.At.K is 0, and author may be nil.
func (c *schemaChange) Encode(b []byte, h schemaHeader, author []byte) []byte {
	start := len(b)
	b = append(b, 0, 0, 0, 0)
	if c.At.K == 0 {
		b = h.append(b)
	}
	c.bodyAt = uint8(len(b) - start)
	op := byte(opSet)
	if c.Deleted {
		op = opDelete
	}
	if len(author) > 0 {
		b = append(b, byte(c.Table)<<4|op|opAuthored)
		b = schemaAppendText(b, author)
	} else {
		b = append(b, byte(c.Table)<<4|op)
	}
	b = binary.AppendUvarint(b, c.Prev.Rev)
	b = binary.AppendUvarint(b, uint64(c.Prev.K))
	b = schemaAppendText(b, c.Rec.Key)
	if !c.Deleted {
		b = binary.AppendUvarint(b, c.Rec.CreateRevision)
		b = binary.AppendUvarint(b, c.Rec.Flags)
		b = binary.AppendUvarint(b, c.Rec.LockIndex)
		b = schemaAppendText(b, c.Rec.Session)
		b = schemaAppendText(b, c.Rec.Value)
		n := len(c.Rec.Value)
		c.Rec.Value = b[len(b)-n : len(b) : len(b)]
	}
	c.Enc = b[start:len(b):len(b)]
	if c.Deleted {
		c.Rec.Key = schemaStringOf(c.Enc[len(c.Enc)-len(c.Rec.Key):])
	}
	return b
}

// Seal writes the checksum into the encoding, and also the lineage if c.At.K is 0.
func (c *schemaChange) Seal(l command.Lineage) {
	if c.At.K == 0 {
		copy(c.Enc[4:], l[:])
	}
	binary.BigEndian.PutUint32(c.Enc, changeSum(c.At, c.Enc[4:]))
}

// Decode sets c to the change that is stored as enc at the given position. c shares memory with
// enc. If key is not empty, the change must belong to that key, and Decode uses key instead of
// allocating a copy. Any mismatch is reported as command.ErrDamaged.
func (c *schemaChange) Decode(at schemaPosition, enc []byte, key string) error {
	if err := schemaVerifyChange(at, enc); err != nil {
		return err
	}
	f := bytesutil.Fields{Left: enc[4:]}
	if at.K == 0 {
		var h schemaHeader
		h.decode(&f)
	}
	bodyAt := uint8(len(enc) - len(f.Left))
	kind := f.Byte()
	*c = schemaChange{At: at, Table: schemaTable(kind >> 4), Enc: enc, bodyAt: bodyAt}
	if kind&opAuthored != 0 {
		f.Bytes()
	}
	op := kind & 0xf &^ opAuthored
	c.Deleted = op == opDelete
	c.Prev = schemaPosition{Rev: f.Uvarint(), K: uint32(f.Uvarint())}
	name := f.Bytes()
	if key != "" && string(name) == key {
		c.Rec.Key = key
	} else {
		c.Rec.Key = string(name)
	}
	c.Rec.ModifyRevision = at.Rev
	if !c.Deleted {
		c.Rec.CreateRevision = f.Uvarint()
		c.Rec.Flags = f.Uvarint()
		c.Rec.LockIndex = f.Uvarint()
		c.Rec.Session = string(f.Bytes())
		c.Rec.Value = f.Bytes()
	}
	switch {
	case f.Failed() || len(f.Left) > 0:
		return command.ErrDamaged.With("fields of revision %d.%d", at.Rev, at.K)
	case op != opSet && op != opDelete || c.Table > schemaTableCluster:
		return command.ErrDamaged.With("kind %#x of revision %d.%d is not known", kind, at.Rev, at.K)
	case key != "" && c.Rec.Key != key:
		return command.ErrDamaged.With("revision %d.%d belongs to key %q, not %q", at.Rev, at.K, c.Rec.Key, key)
	}
	return nil
}

// VerifyChange verifies the checksum of an encoded change.
func schemaVerifyChange(at schemaPosition, enc []byte) error {
	if len(enc) <= 4 || binary.BigEndian.Uint32(enc) != changeSum(at, enc[4:]) {
		return command.ErrDamaged.With("checksum of revision %d.%d", at.Rev, at.K)
	}
	return nil
}

// changeSum returns the checksum of a change. It covers the position, so a record under the wrong
// position is detected like a flipped bit.
func changeSum(at schemaPosition, b []byte) uint32 {
	// Hash the position inline, because a slice passed to package crc32 escapes to the heap.
	sum := ^uint32(0)
	for _, v := range at.Bytes() {
		sum = bytesutil.Castagnoli[byte(sum)^v] ^ sum>>8
	}
	return bytesutil.CRC32C(^sum, b)
}

// Pointer is the value that the keys and tombs buckets hold for a key. It has the position of the
// key's last change, and enough of that change to overwrite the value without reading it. A Pointer
// is derived from the change alone.
//
// It is stored as
//
//	rev | k | [ rev - created | flags | size<<1 + locked | sum (4) ] | checksum (4)
//
// The middle part is omitted if the key is deleted. Numbers are uvarints. The checksum is the
// CRC-32C of the preceding bytes and the key.
type schemaPointer struct {
	At      schemaPosition
	Deleted bool
	// The remaining fields are copied from the record, and are set only if the key exists.
	Created uint64
	Flags   uint64
	Size    uint64 // length of the value
	Sum     uint32 // CRC-32C of the value
	Locked  bool   // the record has a session or a lock index, which the pointer omits
}

// Pointer returns the pointer to c.
func (c *schemaChange) Pointer() schemaPointer {
	if c.Deleted {
		return schemaPointer{At: c.At, Deleted: true}
	}
	return schemaPointer{
		At: c.At, Created: c.Rec.CreateRevision, Flags: c.Rec.Flags,
		Size: uint64(len(c.Rec.Value)), Sum: bytesutil.CRC32C(0, c.Rec.Value),
		Locked: c.Rec.LockIndex != 0 || c.Rec.Session != "",
	}
}

// keyPointer pairs a key with its pointer.
type keyPointer struct {
	key string
	schemaPointer
}

// Differs reports whether value or flags certainly differ from the key's. If it returns false, they
// may still differ.
func (p *schemaPointer) Differs(value []byte, flags uint64) bool {
	return p.Flags != flags || p.Size != uint64(len(value)) || p.Sum != bytesutil.CRC32C(0, value)
}

// MaxPointerSize is an upper bound on the size of an encoded pointer.
const schemaMaxPointerSize = 5*binary.MaxVarintLen64 + 2*4

// EncodePointer appends the encoded pointer to c to dst.
func schemaEncodePointer(dst []byte, c *schemaChange) []byte {
	p := c.Pointer()
	return p.Append(dst, schemaBytesOf(c.Rec.Key))
}

func (p *schemaPointer) Append(dst, key []byte) []byte {
	start := len(dst)
	dst = binary.AppendUvarint(dst, p.At.Rev)
	dst = binary.AppendUvarint(dst, uint64(p.At.K))
	if !p.Deleted {
		dst = binary.AppendUvarint(dst, p.At.Rev-p.Created)
		dst = binary.AppendUvarint(dst, p.Flags)
		size := p.Size << 1
		if p.Locked {
			size++
		}
		dst = binary.AppendUvarint(dst, size)
		dst = binary.BigEndian.AppendUint32(dst, p.Sum)
	}
	return binary.BigEndian.AppendUint32(dst, pointerSum(key, dst[start:]))
}

// DecodePointer decodes and verifies the pointer b of key.
func schemaDecodePointer(key, b []byte) (p schemaPointer, err error) {
	n := len(b) - 4
	if n < 0 || binary.BigEndian.Uint32(b[n:]) != pointerSum(key, b[:n]) {
		return schemaPointer{}, command.ErrDamaged.With("pointer of key %q", key)
	}
	f := bytesutil.Fields{Left: b[:n]}
	p.At = schemaPosition{Rev: f.Uvarint(), K: uint32(f.Uvarint())}
	if p.Deleted = len(f.Left) == 0; !p.Deleted {
		p.Created = p.At.Rev - f.Uvarint()
		p.Flags = f.Uvarint()
		size := f.Uvarint()
		p.Size, p.Locked = size>>1, size&1 == 1
		if sum := f.Take(4); sum != nil {
			p.Sum = binary.BigEndian.Uint32(sum)
		}
	}
	if f.Failed() || len(f.Left) > 0 {
		return schemaPointer{}, command.ErrDamaged.With("fields of the pointer of key %q", key)
	}
	return p, nil
}

// DecodePointerIn is like DecodePointer, but also checks that the pointer is in the right bucket.
// deleted is true for the tombs bucket.
func schemaDecodePointerIn(deleted bool, key, b []byte) (schemaPointer, error) {
	p, err := schemaDecodePointer(key, b)
	if err == nil && p.Deleted != deleted {
		err = command.ErrDamaged.With("pointer of key %q belongs in the other table", key)
	}
	return p, err
}

func pointerSum(key, b []byte) uint32 {
	return bytesutil.CRC32C(bytesutil.CRC32C(0, b), key)
}

// Meta holds the replicated state other than keys, members and history. It is written in the
// transaction that completes the changes that it counts.
type schemaMeta struct {
	Format int `json:"format"`
	// Applied and AppliedTerm identify the last applied entry.
	Applied     uint64 `json:"applied"`
	AppliedTerm uint64 `json:"applied_term"`
	// RaftIndex is at least Applied. The entries between the two, such as barriers, are known to
	// change nothing, so the state is also current at RaftIndex.
	RaftIndex uint64 `json:"raft_index"`
	RaftTerm  uint64 `json:"raft_term"`
	// Conf is the last Raft configuration at or below RaftIndex, in encoded form. ConfIndex is its
	// index.
	ConfIndex uint64 `json:"conf_index"`
	Conf      []byte `json:"conf"`

	Revision        uint64 `json:"revision"`
	KVRevision      uint64 `json:"kv_revision"`
	MembersRevision uint64 `json:"members_revision"`
	// SessionsRevision is the last revision at which a session was created or removed.
	SessionsRevision uint64 `json:"sessions_revision"`
	// LastDelete is the last revision at which a user key was deleted.
	LastDelete uint64 `json:"last_delete"`
	// Oldest is the compaction point, which is the oldest revision that can still be read. Buried
	// is an upper bound on the revisions of the deletes that have been compacted.
	Oldest uint64 `json:"oldest"`
	Buried uint64 `json:"buried"`
	// Restored describes the last restore from a snapshot file.
	Restored schemaRestored `json:"restored"`
	Lineage  schemaDigest   `json:"lineage"`
	// Hash is a rolling hash of the data that creates no revision: the index, cluster time and wall
	// time of each command entry, and the compaction point. It is comparable between states with
	// equal Applied.
	Hash  schemaDigest  `json:"hash"`
	Stamp command.Stamp `json:"stamp"`
	Wall  int64         `json:"wall"` // Unix nanoseconds

	Keys uint64 `json:"keys"`
	// DataBytes is the total size of all keys and their values.
	DataBytes uint64 `json:"data_bytes"`
	// SystemKeys and SystemBytes are the parts of Keys and DataBytes that belong to system records.
	// OnceBytes is the part of SystemBytes that belongs to idempotency records.
	SystemKeys  uint64 `json:"system_keys"`
	SystemBytes uint64 `json:"system_bytes"`
	OnceBytes   uint64 `json:"once_bytes"`
	// Changes and ChangeBytes are the number and the encoded size of all changes ever made.
	Changes     uint64 `json:"changes"`
	ChangeBytes uint64 `json:"change_bytes"`
	// Authored is set if any change may have an author.
	Authored bool `json:"authored,omitempty"`

	Cluster    command.Cluster `json:"cluster"`
	ClusterRev uint64          `json:"cluster_rev"`
	ClusterK   uint32          `json:"cluster_k"`
	// Forks records, in order, where each epoch after the first began.
	Forks []command.Fork `json:"forks,omitempty"`
}

// Local holds the facts about one state file that are not replicated. Two files that hold the same
// state may differ in them.
type schemaLocal struct {
	// Records is the number of changes in the file's history.
	Records uint64 `json:"records"`
	// Target is the compaction point for which obsolete records are being dropped. NextRev and
	// NextK are the position at which dropping continues. It is finished once that position is
	// after Target.
	Target  uint64 `json:"target"`
	NextRev uint64 `json:"next_rev"`
	NextK   uint32 `json:"next_k"`
	// Floor, if it is above the compaction point, is the first revision of the complete history.
	// Below the floor the file has only the last change of each key, until it has been backfilled.
	Floor uint64 `json:"floor,omitempty"`
}

// Member is one row of the members table, together with the position of its last change.
type schemaMember struct {
	command.Member
	Rev uint64 `json:"rev"`
	K   uint32 `json:"k"`
}

// Digest is a command.Lineage that appears in JSON as a hexadecimal string.
type schemaDigest command.Lineage

// MarshalText implements encoding.TextMarshaler.
func (d schemaDigest) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, d[:]), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *schemaDigest) UnmarshalText(b []byte) error {
	if len(b) != 2*len(d) {
		return fmt.Errorf("digest of %d characters", len(b))
	}
	_, err := hex.Decode(d[:], b)
	return err
}

// EncodeJSON encodes v as JSON, preceded by a checksum.
func schemaEncodeJSON(v any) []byte {
	j, err := json.Marshal(v)
	if err != nil {
		panic(err) // plain structs always marshal
	}
	b := binary.BigEndian.AppendUint32(make([]byte, 0, 4+len(j)), bytesutil.CRC32C(0, j))
	return append(b, j...)
}

// DecodeJSON verifies and decodes the output of EncodeJSON. what is the record's name in errors.
func schemaDecodeJSON(what string, b []byte, v any) error {
	if len(b) < 4 || binary.BigEndian.Uint32(b) != bytesutil.CRC32C(0, b[4:]) {
		return command.ErrDamaged.With("checksum of the %s record", what)
	}
	if err := json.Unmarshal(b[4:], v); err != nil {
		return command.ErrDamaged.With("%s record: %v", what, err)
	}
	return nil
}

func schemaAppendText[T string | []byte](b []byte, v T) []byte {
	b = binary.AppendUvarint(b, uint64(len(v)))
	return bytesutil.AppendLarge(b, v)
}

// BytesOf returns the bytes of key without copying them. The result must not be modified.
func schemaBytesOf(key string) []byte { return unsafe.Slice(unsafe.StringData(key), len(key)) }

// StringOf returns b as a string without copying it. The result is valid only while b is valid and
// unchanged.
func schemaStringOf(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
