// Package snapfile reads and writes snapshot files, and needs no open state to do so.
//
// A snapshot file is the backup format for operators. It holds all keys, sessions and settings at
// one revision, without history. It is a gzipped tar file with exactly these entries:
//
//	meta.json   raft.SnapshotMeta, with the size of state.bin
//	state.bin   described below
//	SHA256SUMS  a line "<hex>  <name>" for each of the other two
//
// The layout of state.bin is
//
//	magic (8) | items
//
// and the layout of each item is
//
//	type (1) | length of the body (uvarint) | body
//
// The first item is a stateHeader in JSON. It is followed by one record for each key:
//
//	revision | k | created | flags | lock index | session | key | value | [ TTL ]
//
// Numbers are uvarints, and strings are a uvarint length followed by the bytes. The last item holds
// the number of records. Records are ordered by the change that last wrote them, so a restore can
// append them to its history and only has to sort the keys.
package snapfile

import (
	"encoding/binary"
	"math"
	"math/bits"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

const (
	// Format is the format of a file that needs none of the later ones.
	Format = 1
	// ExpiryFormat is the format of a file in which any record has a TTL.
	ExpiryFormat = 2
	// FleetsFormat is the format of a file with a setting that requires command.ProtocolFleets.
	// Its records may also have a TTL.
	FleetsFormat = 3
)

const (
	stateMagic = "HFSTATE\n"

	metaFile  = "meta.json"
	stateFile = "state.bin"
	sumsFile  = "SHA256SUMS"

	itemHeader = 'H'
	itemRecord = 'R'
	itemEnd    = 'E'

	// maxItemSize limits an item so that its record also fits into a frame of a state transfer.
	maxItemSize = schema.MaxFrameSize - 64<<10
)

// stateHeader is the first item of state.bin.
type stateHeader struct {
	Info
	// WriteTimes holds the second at which each record was first written. It is optional, and it is in the header
	// because older releases ignore unknown header fields but reject unknown items.
	//
	// It is a list of runs, in record order. A run is a number of records (uvarint) and the difference between
	// their Unix time and that of the previous run (varint). The Unix time 0 means unknown.
	WriteTimes []byte `json:",omitempty"`
	// SourceLocks holds Info.Locks.
	SourceLocks SourceLocks `json:",omitzero"`
	// SourceOrigin holds Info.Origin.
	SourceOrigin Origin `json:",omitzero"`
}

// Includes reports whether the record with the given key belongs in a snapshot file. User keys,
// sessions and settings do. The other system records are only meaningful in the running cluster.
func Includes(key string) bool {
	return !schema.IsSystem(key) || strings.HasPrefix(key, schema.SpaceSessions) || strings.HasPrefix(key, schema.SpaceSettings)
}

// AppendRecord appends the item of rec to b.
func AppendRecord(b []byte, at schema.Position, rec *command.Record) []byte {
	b = binary.AppendUvarint(append(b, itemRecord), uint64(itemSize(at, rec)))
	for _, n := range itemNumbers(at, rec) {
		b = binary.AppendUvarint(b, n)
	}
	b = bytesutil.AppendText(b, rec.Session)
	b = bytesutil.AppendText(b, rec.Key)
	b = bytesutil.AppendText(b, rec.Value)
	if rec.TTL != 0 {
		b = binary.AppendUvarint(b, uint64(rec.TTL))
	}
	return b
}

func itemNumbers(at schema.Position, rec *command.Record) [5]uint64 {
	return [...]uint64{at.Rev, uint64(at.K), rec.CreateRevision, rec.Flags, rec.LockIndex}
}

// itemSize returns the size of the body of rec's item.
func itemSize(at schema.Position, rec *command.Record) (size int) {
	for _, n := range itemNumbers(at, rec) {
		size += uvarintSize(n)
	}
	for _, n := range [...]int{len(rec.Session), len(rec.Key), len(rec.Value)} {
		size += uvarintSize(uint64(n)) + n
	}
	if rec.TTL != 0 {
		size += uvarintSize(uint64(rec.TTL))
	}
	return size
}

func uvarintSize(n uint64) int { return (bits.Len64(n|1) + 6) / 7 }

func appendItem(b []byte, kind byte, body []byte) []byte {
	b = append(b, kind)
	b = binary.AppendUvarint(b, uint64(len(body)))
	return append(b, body...)
}

// decodeRecord decodes the body of a record item, and rejects records that no state could
// hold. The record's value shares memory with body.
func decodeRecord(body []byte) (at schema.Position, rec command.Record, err error) {
	f := bytesutil.Fields{Left: body}
	at.Rev = f.Uvarint()
	k := f.Uvarint()
	at.K = uint32(k)
	rec.ModifyRevision = at.Rev
	rec.CreateRevision, rec.Flags, rec.LockIndex = f.Uvarint(), f.Uvarint(), f.Uvarint()
	rec.Session, rec.Key, rec.Value = string(f.Bytes()), string(f.Bytes()), f.Bytes()
	if len(f.Left) > 0 {
		rec.TTL = time.Duration(f.Uvarint())
		if rec.TTL == 0 {
			f.Fail("a TTL")
		}
	}
	if f.Failed() || len(f.Left) > 0 || k > math.MaxUint32/2 {
		return at, rec, command.ErrSnapshotFile.With("fields of revision %d.%d", at.Rev, at.K)
	}
	return at, rec, CheckRecord(at, &rec)
}

// CheckRecord returns command.ErrSnapshotFile if no state could hold the record at that position.
func CheckRecord(at schema.Position, rec *command.Record) error {
	badKeyLength := rec.Key == "" || len(rec.Key) > command.MaxKey
	switch {
	case rec.CreateRevision == 0 || rec.CreateRevision > at.Rev, rec.TTL != 0 && (schema.IsSystem(rec.Key) || command.CheckTTL(rec.TTL) != nil):
		return command.ErrSnapshotFile.With("fields of revision %d.%d", at.Rev, at.K)
	case badKeyLength || !Includes(rec.Key) || (schema.IsSystem(rec.Key) && rec.Session != ""):
		return command.ErrSnapshotFile.With("key %q cannot be stored", rec.Key)
	}
	if id, ok := strings.CutPrefix(rec.Key, schema.SpaceSessions); ok {
		if s, err := schema.SessionOf(rec); err != nil || s.ID != id || command.Validate(&command.SessionCreate{Session: s}) != nil {
			return command.ErrSnapshotFile.With("session %q cannot be read", id)
		}
	}
	return nil
}
