package compact

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"
	"unsafe"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// Records decodes a list of records. The result shares no memory with the list.
func Records(list []byte) ([]command.Record, error) {
	d := decoder{left: len(list)}
	return decodeList(list, d.record)
}

// partSize is the number of bytes that ReadRecords reads before it decodes them.
const partSize = 256 << 10

// maxAhead keeps a wrong [CountHeader] from causing a huge allocation. The capacity of the result is at
// most this multiple of the number of records that ReadRecords has received.
const maxAhead = 256

// ReadRecords reads a list of records, and decodes the leading records of a long one while the rest is
// still arriving. The result rest is the list of the remaining records, for [Records]. It is in room if it fits.
// The argument expected is the value of [CountHeader], or 0. It affects only the capacity of the result.
func ReadRecords(r io.Reader, room []byte, expected int) (leading []command.Record, rest []byte, err error) {
	rest, err = readParts(r, room, func(part []byte, count int) (err error) {
		if arrived := len(leading) + count; arrived > cap(leading) {
			capacity := 2 * arrived
			if expected >= arrived {
				capacity = min(expected, maxAhead*arrived)
			}
			leading = append(make([]command.Record, 0, capacity), leading...)
		}
		d := decoder{left: len(part)}
		leading, err = appendItems(leading, part, count, d.record)
		return err
	})
	return leading, rest, err
}

// ReadChanges is like ReadRecords for a list of changes. It passes each leading one to take, and its author is valid only during that call.
func ReadChanges(r io.Reader, room []byte, take func(*Change)) (rest []byte, err error) {
	return readParts(r, room, func(part []byte, count int) error {
		d := decoder{left: len(part)}
		changes, err := appendItems(make([]Change, 0, count), part, count, d.change)
		for i := range changes {
			take(&changes[i])
		}
		return err
	})
}

// readParts reads a list, and passes the leading items of a long one to take while the rest is still arriving. Each part
// has count items, and is valid only during the call. The result is the list of the remaining items.
func readParts(r io.Reader, room []byte, take func(part []byte, count int) error) (rest []byte, err error) {
	for rest = room[:0]; ; {
		buffer := bytes.NewBuffer(rest)
		n, err := buffer.ReadFrom(io.LimitReader(r, partSize))
		rest = buffer.Bytes()
		if err != nil || n < partSize {
			return rest, err
		}
		if count, size := wholeItems(rest); count > 0 {
			if err := take(rest[:size], count); err != nil {
				return nil, err
			}
			rest = rest[:copy(rest, rest[size:])]
		}
	}
}

// Names decodes a list of names.
func Names(list []byte) ([]string, error) {
	d := decoder{left: len(list)}
	return decodeList(list, func(item []byte, name *string) error {
		f, err := payload(item, kindName)
		*name = d.text(f.Bytes())
		if err != nil {
			return err
		}
		return f.Err()
	})
}

// Changes decodes a list of changes. Only their authors share memory with the list.
func Changes(list []byte) ([]Change, error) {
	d := decoder{left: len(list)}
	return decodeList(list, d.change)
}

// DecodeChange decodes an item, without its size, into c. Only c.Author shares memory with the item.
func DecodeChange(item []byte, c *Change) error {
	return new(decoder).change(item, c) // Callers often keep only the key or only the value.
}

// DecodeRecord decodes an item, without its size, into r. The result shares no memory with the item.
func DecodeRecord(item []byte, r *command.Record) error { return new(decoder).record(item, r) }

// blockSize is the most memory that one key or value keeps alive in addition to its own.
const blockSize = 4 << 10

// decoder copies keys and values into shared blocks, because an allocation for each would double
// the cost of decoding.
type decoder struct {
	block []byte // the unused rest of the current block
	left  int    // an upper bound on the bytes that remain to be copied; no block is made for less than its size
}

// copy returns a copy of b without spare capacity, or nil if b is empty.
func (d *decoder) copy(b []byte) []byte {
	if len(b) == 0 {
		return nil
	}
	if len(b) > len(d.block) {
		if len(b) > blockSize/4 || d.left < blockSize {
			return bytes.Clone(b)
		}
		d.block = make([]byte, blockSize)
	}
	own := d.block[:len(b):len(b)]
	d.block, d.left = d.block[copy(own, b):], d.left-len(b)
	return own
}

// text is like copy, but returns a string. No slice that copy returns can reach its bytes.
func (d *decoder) text(b []byte) string {
	own := d.copy(b)
	return unsafe.String(unsafe.SliceData(own), len(own))
}

func (d *decoder) change(item []byte, c *Change) error {
	f, err := payload(item, kindChange)
	if err != nil {
		return err
	}
	*c = Change{Op: d.text(f.Bytes()), Revision: f.Uvarint()}
	if nanoseconds := int64(f.Uvarint()); nanoseconds != 0 {
		c.Time = time.Unix(0, nanoseconds).UTC()
	}
	c.Author = f.Bytes()
	record, prev := nextItem(&f), nextItem(&f)
	if f.Failed() {
		return f.Err()
	}
	if len(prev) > 0 {
		c.Prev = new(command.Record)
		if err := d.record(prev, c.Prev); err != nil {
			return err
		}
	}
	return d.record(record, &c.Record)
}

func (d *decoder) record(item []byte, r *command.Record) error {
	f, err := payload(item, kindRecord)
	if err != nil {
		return err
	}
	r.Key, r.Value = d.text(f.Bytes()), d.copy(f.Bytes())
	r.Flags, r.LockIndex, r.CreateRevision, r.ModifyRevision = f.Uvarint(), f.Uvarint(), f.Uvarint(), f.Uvarint()
	r.Session = string(f.Bytes())
	if len(f.Left) > 0 {
		command.DecodeExpiry(&f, r)
	}
	return f.Err()
}

// decodeList decodes all items of a list. It counts them first, so that it allocates the result
// once, and only for a complete list.
func decodeList[T any](list []byte, decode func(item []byte, into *T) error) ([]T, error) {
	n, size := wholeItems(list)
	f := bytesutil.Fields{Left: list[size:]}
	nextItem(&f)
	if f.Failed() {
		return nil, f.Err()
	}
	if len(f.Left) > 0 {
		return nil, errors.New("unexpected data after the end of the list")
	}
	return appendItems(make([]T, 0, n), list, n, decode)
}

// wholeItems returns the number and the total size of the complete items with which a list begins.
func wholeItems(list []byte) (n, size int) {
	for f := (bytesutil.Fields{Left: list}); len(nextItem(&f)) > 0; n++ {
		size = len(list) - len(f.Left)
	}
	return n, size
}

// appendItems decodes the first n items of a list into the spare capacity of items.
func appendItems[T any](items []T, list []byte, n int, decode func(item []byte, into *T) error) ([]T, error) {
	items, f := items[:len(items)+n], bytesutil.Fields{Left: list}
	for i := len(items) - n; i < len(items); i++ {
		if err := decode(nextItem(&f), &items[i]); err != nil {
			return nil, err
		}
	}
	return items, nil
}

// nextItem consumes an item and returns it without its size. It is empty at the end of a list.
func nextItem(f *bytesutil.Fields) []byte {
	size := f.Take(SizeLen)
	if size == nil || uint64(binary.BigEndian.Uint32(size)) > uint64(len(f.Left)) {
		f.Fail("an item")
		return nil
	}
	return f.Take(int(binary.BigEndian.Uint32(size)))
}

// payload returns the fields of an item, which must be of the given kind.
func payload(item []byte, kind byte) (bytesutil.Fields, error) {
	if len(item) == 0 || item[0] != kind {
		return bytesutil.Fields{}, fmt.Errorf("expected an item of kind %d", kind)
	}
	return bytesutil.Fields{Left: item[1:]}, nil
}
