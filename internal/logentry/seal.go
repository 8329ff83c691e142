package logentry

import (
	"encoding/binary"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// A seal is the checksum of a log entry. It is stored in the entry's Extensions field, so
// hashicorp/raft keeps it with the data on every disk and connection. Its format is
//
//	sealCRC32C (1 byte) | CRC32C of the data (4)
//
// The leader computes the seal when it creates the entry. Every node checks it when it receives,
// stores, sends or applies the entry. This detects a flipped bit anywhere on the way, even in a
// node's memory, where other checksums would be computed over the wrong bytes. Raft's own entries,
// and entries from earlier releases, have no seal.
const (
	sealCRC32C = 1
	sealSize   = 1 + 4
)

// Seal returns the checksum to store in the Extensions field of a log entry with the given data.
func Seal(data []byte) []byte {
	b := append(make([]byte, 0, sealSize), sealCRC32C)
	return binary.BigEndian.AppendUint32(b, bytesutil.CRC32C(0, data))
}

// CheckSeal returns command.ErrUnsealed if data does not match its seal. It accepts an entry without a
// seal.
func CheckSeal(data, seal []byte) error {
	if len(seal) != sealSize || seal[0] != sealCRC32C {
		return nil // no seal, or an unknown kind of seal
	}
	if binary.BigEndian.Uint32(seal[1:]) != bytesutil.CRC32C(0, data) {
		return command.ErrUnsealed
	}
	return nil
}
