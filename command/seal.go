package command

import (
	"encoding/binary"
	"errors"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// The checksum of a log entry travels with it, as an extension that Raft keeps beside the
// data on every disk and line:
//
//	sealCRC32C (1) | CRC32C of the data (4)
//
// The leader makes it with the entry, and whoever takes the entry, stores, sends or applies
// it looks at it. So no copy can differ from what was proposed, wherever a bit was changed:
// also in the memory of a node, whose other checksums would be right for the wrong bytes.
// Entries of Raft's own, and of earlier releases, have none.
const (
	sealCRC32C = 1
	sealSize   = 1 + 4
)

// ErrUnsealed says that the data of a log entry are not those that were proposed.
var ErrUnsealed = errors.New("a log entry was changed since it was proposed")

// Seal gives the extension for the data of a log entry.
func Seal(data []byte) []byte {
	b := append(make([]byte, 0, sealSize), sealCRC32C)
	return binary.BigEndian.AppendUint32(b, bytesutil.CRC32C(0, data))
}

// CheckSeal returns ErrUnsealed when data do not fit their seal.
func CheckSeal(data, seal []byte) error {
	if len(seal) != sealSize || seal[0] != sealCRC32C {
		return nil // there is none, or of another kind
	}
	if binary.BigEndian.Uint32(seal[1:]) != bytesutil.CRC32C(0, data) {
		return ErrUnsealed
	}
	return nil
}
