package snapfile

import (
	"encoding/binary"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// maxWriteTimes limits the write times in a snapshot file's header, in bytes. It is enough for about three million
// distinct seconds. Records beyond the limit have no time.
const maxWriteTimes = 8 << 20

// writeTimesEncoder builds stateHeader.WriteTimes.
type writeTimesEncoder struct {
	encoded  []byte
	previous int64  // the time of the last encoded run
	current  int64  // the time of the open run
	records  uint64 // the length of the open run
}

// add appends the Unix time of the next record.
func (e *writeTimesEncoder) add(unix int64) {
	if unix != e.current {
		e.flush()
	}
	e.current = unix
	e.records++
}

// flush ends the open run and returns all runs.
func (e *writeTimesEncoder) flush() []byte {
	if e.records > 0 && len(e.encoded) < maxWriteTimes {
		e.encoded = binary.AppendVarint(binary.AppendUvarint(e.encoded, e.records), e.current-e.previous)
	}
	e.previous, e.records = e.current, 0
	return e.encoded
}

// writeTimesDecoder reads stateHeader.WriteTimes.
type writeTimesDecoder struct {
	runs    bytesutil.Fields
	current int64
	records uint64 // left in the current run
}

// next returns the Unix time of the next record, or 0 if it is unknown.
func (d *writeTimesDecoder) next() int64 {
	if d.records == 0 && len(d.runs.Left) > 0 {
		d.records = d.runs.Uvarint()
		d.current += d.runs.Varint()
	}
	if d.records == 0 || d.runs.Failed() {
		return 0
	}
	d.records--
	return d.current
}
