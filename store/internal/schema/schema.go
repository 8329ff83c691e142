// Package schema defines the records of the state file and their encodings. State transfers and
// journals carry the same encodings, so they are part of the wire format too.
//
// The history is a sequence of Change records, ordered by Position. Each key has a Pointer to its
// last change. Meta and Local hold the remaining state. Every record has a checksum, and decoding
// reports invalid data as command.ErrCorrupt.
package schema

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"unsafe"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// Format is the version of the state file's format. A build rejects files with a newer format.
// Formats 1 and 2 predate the first release. Their records had no times, and their pointers held
// only a position.
const Format = 3

// The formats after Format only add to its encoding. Their numbers make a build reject a file that it would misread.
const (
	// ReleasedFormat is the highest format that a build of command.MinProtocol opens.
	ReleasedFormat = 7
	// RaisedFormat is the format of a state that follows the rules of a later protocol version (Meta.Protocol).
	RaisedFormat = 8
)

// MaxFrameSize limits a frame of a state transfer. It is far above the size of a page that holds the
// largest possible change.
const MaxFrameSize = 64 << 20

// CheckFormat returns an error unless this build can read the given format.
func CheckFormat(format int) error {
	switch {
	case format > Format:
		return fmt.Errorf("state format %d is newer than this version supports (format %d); use a newer holdfast", format, RaisedFormat)
	case format < Format:
		return fmt.Errorf("state format %d is older than this version supports (format %d); move the data directory away so that the node joins as a new member"+
			command.KeepDataDir, format, Format)
	}
	return nil
}

// The buckets of the state file, and the keys of the records in BucketMeta.
var (
	BucketHistory = []byte("history") // position -> encoded change, append-only
	BucketKeys    = []byte("keys")    // key -> pointer to its last change
	BucketTombs   = []byte("tombs")   // deleted key -> pointer to its delete
	BucketMeta    = []byte("meta")    // the records below
	BucketUndo    = []byte("undo")    // during a partial flush: key -> its former pointer in tombs

	RecordState   = []byte("state")
	RecordMembers = []byte("members")
	RecordLocal   = []byte("local")
)

// EncodeJSON encodes v as JSON, preceded by a checksum.
func EncodeJSON(v any) []byte {
	j := bytesutil.MustJSON(v)
	b := binary.BigEndian.AppendUint32(make([]byte, 0, 4+len(j)), bytesutil.CRC32C(0, j))
	return append(b, j...)
}

// DecodeJSON verifies and decodes the output of EncodeJSON. what is the record's name in errors.
func DecodeJSON(what string, b []byte, v any) error {
	if len(b) < 4 || binary.BigEndian.Uint32(b) != bytesutil.CRC32C(0, b[4:]) {
		return command.ErrCorrupt.With("checksum mismatch in the %s record", what)
	}
	if err := json.Unmarshal(b[4:], v); err != nil {
		return command.ErrCorrupt.With("%s record: %v", what, err)
	}
	return nil
}

// IsIntact reports whether value is a valid record for key in any of the buckets.
func IsIntact(key, value []byte) bool {
	if len(key) == PositionSize && VerifyChange(PositionFromBound(key), value) == nil {
		return true
	}
	if _, err := DecodePointer(key, value); err == nil {
		return true
	}
	switch string(key) {
	case string(RecordState), string(RecordMembers), string(RecordLocal):
		return DecodeJSON(string(key), value, new(json.RawMessage)) == nil
	}
	return false
}

// BytesOf returns the bytes of key without copying them. The result must not be modified.
func BytesOf(key string) []byte { return unsafe.Slice(unsafe.StringData(key), len(key)) }

// StringOf returns b as a string without copying it. The result is valid only while b is valid and
// unchanged.
func StringOf(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
