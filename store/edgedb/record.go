package edgedb

import (
	"bytes"
	"encoding/binary"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// The tables. Each is the first byte of the keys of its records.
const (
	tableCatalog  = 'c'
	tableFormat   = 'f'
	tableIndex    = 'i'
	tableMeta     = 'm'
	tableVersions = 'v'
)

// sumsSize is the size of the checksums that precede the body of a record:
//
//	CRC-32C of the key (4) | CRC-32C of the key and the body (4) | body
//
// The key has its own checksum so that a search need not read the bodies that it passes.
const sumsSize = 8

// seal returns the stored value of a record.
func seal(key, body []byte) []byte {
	sum := bytesutil.CRC32C(0, key)
	value := binary.BigEndian.AppendUint32(make([]byte, 0, sumsSize+len(body)), sum)
	value = binary.BigEndian.AppendUint32(value, bytesutil.CRC32C(sum, body))
	return bytesutil.AppendLarge(value, body)
}

func isKeyIntact(key, value []byte) bool {
	return len(key) > 0 && len(value) >= sumsSize && binary.BigEndian.Uint32(value) == bytesutil.CRC32C(0, key)
}

// isBodyIntact verifies the body of a record whose key is intact.
func isBodyIntact(value []byte) bool {
	return binary.BigEndian.Uint32(value[4:]) == bytesutil.CRC32C(binary.BigEndian.Uint32(value), value[sumsSize:])
}

// totals summarizes the records of the catalog, the index and the versions. It reveals records that
// are missing or out of date, although each remaining record is intact.
type totals struct {
	records, versions uint64
	sum               uint64 // sum of the checksums
}

// add adds a record n times, where n is 1 or -1.
func (t *totals) add(n int, key, value []byte) {
	if key[0] == tableFormat || key[0] == tableMeta {
		return
	}
	t.records += uint64(n)
	t.sum += uint64(n) * binary.BigEndian.Uint64(value)
	if key[0] == tableVersions {
		t.versions += uint64(n)
	}
}

const positionSize = 8 + 4

func catalogKey(name string) []byte { return append([]byte{tableCatalog}, name...) }

func indexKey(at command.Position) []byte {
	b := append(make([]byte, 0, 1+positionSize), tableIndex)
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, at.Revision), at.K)
}

func parseIndexKey(b []byte) (at command.Position, ok bool) {
	if len(b) != 1+positionSize || b[0] != tableIndex {
		return at, false
	}
	return command.Position{Revision: binary.BigEndian.Uint64(b[1:]), K: binary.BigEndian.Uint32(b[9:])}, true
}

// version identifies one change of a key. It is stored as the key of the change's record:
//
//	v | key, with 00 escaped as 00 ff | 00 00 | ^revision (8) | ^k (4) | deleted (1)
type version struct {
	key     string
	at      command.Position
	deleted bool
}

// versionSuffix is the number of bytes that follow the escaped key.
const versionSuffix = 2 + positionSize + 1

func versionOf(c *command.Change) version { return version{c.Record.Key, c.At, c.Deleted} }

func (v version) encode() []byte {
	b := append(make([]byte, 0, 1+len(v.key)+versionSuffix), tableVersions)
	b = append(append(b, strings.ReplaceAll(v.key, "\x00", "\x00\xff")...), 0, 0)
	b = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, ^v.at.Revision), ^v.at.K)
	if v.deleted {
		return append(b, 1)
	}
	return append(b, 0)
}

// decode sets v to the version that b encodes, and reports whether b encodes one. It allocates only
// if the key differs from v's previous key.
func (v *version) decode(b []byte) bool {
	if len(b) <= versionSuffix || b[0] != tableVersions {
		return false
	}
	key, rest := b[1:len(b)-versionSuffix], b[len(b)-versionSuffix+2:]
	if bytes.IndexByte(key, 0) >= 0 {
		key = bytes.ReplaceAll(key, []byte{0, 0xff}, []byte{0})
	}
	if v.key != string(key) {
		v.key = string(key)
	}
	v.at = command.Position{Revision: ^binary.BigEndian.Uint64(rest), K: ^binary.BigEndian.Uint32(rest[8:])}
	v.deleted = rest[positionSize] != 0
	return true
}
