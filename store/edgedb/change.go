package edgedb

import (
	"encoding/binary"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// The kinds of an encoded change. Edges below command.ProtocolExpiry do not know changeExpiring.
const (
	changePut byte = iota
	changeDelete
	changeExpiring // a put with a TTL
)

// AppendChange appends the encoding of c to b. The replica's file and the protocol between an edge
// and its upstream both use it:
//
//	key | revision | k | previous revision | previous k | wall | author | kind (1)
//	[ [ TTL ] | created | flags | lock index | session | value ]   unless deleted
//
// Numbers are varints, and strings are a uvarint length followed by the bytes.
func AppendChange(b []byte, c *command.Change) []byte {
	b = bytesutil.AppendText(b, c.Record.Key)
	b = AppendPosition(AppendPosition(b, c.At), c.Prev)
	var wall int64
	if !c.Wall.IsZero() {
		wall = c.Wall.UnixNano()
	}
	b = bytesutil.AppendText(binary.AppendVarint(b, wall), c.Author)
	if c.Deleted {
		return append(b, changeDelete)
	}
	r := &c.Record
	if r.TTL == 0 {
		b = append(b, changePut)
	} else {
		b = binary.AppendUvarint(append(b, changeExpiring), uint64(r.TTL))
	}
	for _, n := range [...]uint64{r.CreateRevision, r.Flags, r.LockIndex} {
		b = binary.AppendUvarint(b, n)
	}
	return bytesutil.AppendText(bytesutil.AppendText(b, r.Session), r.Value)
}

// DecodeChange reads a change that AppendChange has encoded. Its value and author share memory with
// f. The caller must check f for failure.
func DecodeChange(f *bytesutil.Fields) (c command.Change) {
	r := &c.Record
	r.Key, c.At, c.Prev = string(f.Bytes()), DecodePosition(f), DecodePosition(f)
	r.ModifyRevision = c.At.Revision
	if wall := f.Varint(); wall != 0 {
		c.Wall = time.Unix(0, wall)
	}
	if author := f.Bytes(); len(author) > 0 {
		c.Author = author
	}
	kind := f.Byte()
	if kind == changeExpiring {
		r.TTL = time.Duration(f.Uvarint())
	}
	c.Deleted = kind == changeDelete
	if !c.Deleted {
		r.CreateRevision, r.Flags, r.LockIndex = f.Uvarint(), f.Uvarint(), f.Uvarint()
		r.Session, r.Value = string(f.Bytes()), f.Bytes()
	}
	return c
}

// AppendRange appends the encoding of a selection's range of keys to b.
func AppendRange(b []byte, s command.Versions) []byte {
	return AppendPosition(bytesutil.AppendText(bytesutil.AppendText(bytesutil.AppendText(b, s.Prefix), s.From), s.To), s.Below)
}

// DecodeRange reads a range that AppendRange has encoded.
func DecodeRange(f *bytesutil.Fields) command.Versions {
	return command.Versions{Prefix: string(f.Bytes()), From: string(f.Bytes()), To: string(f.Bytes()), Below: DecodePosition(f)}
}

// AppendPosition appends the encoding of p to b.
func AppendPosition(b []byte, p command.Position) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(b, p.Revision), uint64(p.K))
}

// DecodePosition reads a position that AppendPosition has encoded.
func DecodePosition(f *bytesutil.Fields) command.Position {
	return command.Position{Revision: f.Uvarint(), K: uint32(f.Uvarint())}
}
