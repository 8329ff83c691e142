// Package sumfile reads and writes small files that a CRC-32C protects. A file keeps the Layout with which
// it was released, so that earlier versions can read it. New files should use Leading.
package sumfile

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// Layout says where a file has its checksum.
type Layout int

const (
	// Leading puts the big-endian checksum before the content.
	Leading Layout = iota
	// Trailing puts the big-endian checksum after the content.
	Trailing
	// Identity puts both in an indented JSON object. The content must be a result of json.Marshal.
	Identity
)

// SumSize is the number of bytes that Leading and Trailing add.
const SumSize = 4

// ErrChecksum is the error for a file that is corrupt or truncated.
var ErrChecksum = errors.New("does not match its checksum")

type envelope struct {
	Sum     string          `json:"crc32c"`
	Content json.RawMessage `json:"identity"`
}

// Seal returns content with its checksum. Like append, it may reuse the memory of content.
func (l Layout) Seal(content []byte) []byte {
	sum := bytesutil.CRC32C(0, content)
	if l == Identity {
		b, _ := json.MarshalIndent(envelope{fmt.Sprintf("%08x", sum), bytes.Clone(content)}, "", "  ") // content is valid JSON
		return append(b, '\n')
	}
	b := binary.BigEndian.AppendUint32(content, sum)
	if l == Leading {
		copy(b[SumSize:], content)
		binary.BigEndian.PutUint32(b, sum)
	}
	return b
}

// Open verifies a result of Seal, and returns its content.
func (l Layout) Open(b []byte) ([]byte, error) {
	if l == Identity {
		return openEnvelope(b)
	}
	if len(b) < SumSize {
		return nil, ErrChecksum
	}
	sum, content := b, b[SumSize:]
	if l == Trailing {
		sum, content = b[len(content):], b[:len(content)]
	}
	if binary.BigEndian.Uint32(sum) != bytesutil.CRC32C(0, content) {
		return nil, ErrChecksum
	}
	return content, nil
}

// OpenFirst is like Open for the first size bytes of b.
func (l Layout) OpenFirst(b []byte, size int) ([]byte, error) {
	if len(b) < size {
		return nil, ErrChecksum
	}
	return l.Open(b[:size])
}

func openEnvelope(b []byte) ([]byte, error) {
	var e envelope
	if err := json.Unmarshal(b, &e); err != nil {
		return nil, err
	}
	var compact bytes.Buffer
	if err := json.Compact(&compact, e.Content); err != nil {
		return nil, err
	}
	if e.Sum != fmt.Sprintf("%08x", bytesutil.CRC32C(0, compact.Bytes())) {
		return nil, ErrChecksum
	}
	return compact.Bytes(), nil
}
