// Package compact is the binary encoding in which a node sends records and changes to Holdfast's Go
// client. It costs a fraction of JSON, above all because values need no base64.
//
// A client offers the encoding in its Accept header, and learns from the Content-Type of each
// response whether the node has used it. Errors, and all responses of older nodes, are JSON.
//
// A response is a list of items, followed by four zero bytes:
//
//	item     size (4 bytes, big endian) | kind (1) | payload
//	record   key | value | flags | lock index | create revision | modify revision | session | [ TTL | expires ]
//	name     the name of a key or a folder
//	change   op | revision | time | author | record | previous record, or four zero bytes
//
// size counts the bytes that follow it. Numbers are uvarints, and strings are a uvarint length
// followed by the bytes. The records of a change are nested items. Its time is in Unix nanoseconds,
// or 0 if it is unknown, and its author is encoded by [command.Author.Encode]. A decoder ignores
// further fields at the end of a payload, so that later versions can add some. A record that has
// further fields must have the optional ones too.
//
// A stream of changes keeps the framing of server-sent events. In place of the data line, a change
// has the line "item:", directly followed by one item. It has no event line.
package compact

import (
	"encoding/binary"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/splice"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

const (
	// ContentType is the media type of a list of items.
	ContentType = "application/vnd.holdfast.compact"
	// StreamType is the media type of a stream of changes.
	StreamType = "application/vnd.holdfast.compact-stream"
	// ExportType asks for an export as a list of records, whose media type is ContentType. Older clients offer
	// ContentType in all requests, but can read an export only as JSON.
	ExportType = "application/vnd.holdfast.compact-export"
	// CountHeader is an optional header of a long list of records. It has their number, so that the client can
	// allocate its result once.
	CountHeader = "X-Holdfast-Count"
	// StreamField precedes each item in a stream.
	StreamField = "item:\n"
	// SizeLen is the length of the size with which an item begins.
	SizeLen = 4
)

const (
	kindRecord byte = 1 + iota
	kindName
	kindChange
)

// Change is one change of a key, as clients see it.
type Change struct {
	Op       string
	Revision uint64
	Time     time.Time
	Author   []byte
	Record   command.Record
	Prev     *command.Record // may be nil
}

// begin appends the head of an item, and returns the offset to pass to finish.
func begin(b []byte, kind byte) ([]byte, int) { return append(b, 0, 0, 0, 0, kind), len(b) }

// finish fills in the size of the item that reaches from start to the end of b. spliced is the size of its shared values.
func finish(b []byte, start, spliced int) []byte {
	binary.BigEndian.PutUint32(b[start:], uint32(len(b)-start-SizeLen+spliced))
	return b
}

// AppendEnd appends the end of a list.
func AppendEnd(b []byte) []byte { return append(b, 0, 0, 0, 0) }

// AppendName appends an item that holds the name of a key or a folder.
func AppendName(b []byte, name string) []byte {
	b, start := begin(b, kindName)
	return finish(bytesutil.AppendText(b, name), start, 0)
}

// AppendRecord appends an item that holds a record.
func AppendRecord(b []byte, r *command.Record, values *splice.List) []byte {
	b, start := begin(b, kindRecord)
	before := values.Size()
	b = bytesutil.AppendText(b, r.Key)
	b = values.Append(binary.AppendUvarint(b, uint64(len(r.Value))), r.Value)
	b = binary.AppendUvarint(b, r.Flags)
	b = binary.AppendUvarint(b, r.LockIndex)
	b = binary.AppendUvarint(b, r.CreateRevision)
	b = binary.AppendUvarint(b, r.ModifyRevision)
	b = bytesutil.AppendText(b, r.Session)
	if r.TTL != 0 {
		b = command.AppendExpiry(b, r)
	}
	return finish(b, start, values.Size()-before)
}

// AppendChange appends an item that holds a change.
func AppendChange(b []byte, c *Change, values *splice.List) []byte {
	b, start := begin(b, kindChange)
	before := values.Size()
	b = bytesutil.AppendText(b, c.Op)
	b = binary.AppendUvarint(b, c.Revision)
	var nanoseconds int64
	if !c.Time.IsZero() {
		nanoseconds = c.Time.UnixNano()
	}
	b = binary.AppendUvarint(b, uint64(nanoseconds))
	b = bytesutil.AppendText(b, c.Author)
	b = AppendRecord(b, &c.Record, values)
	if c.Prev == nil {
		b = AppendEnd(b)
	} else {
		b = AppendRecord(b, c.Prev, values)
	}
	return finish(b, start, values.Size()-before)
}
