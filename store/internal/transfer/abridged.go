package transfer

import (
	"bytes"
	"cmp"
	"compress/flate"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"io"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// Abridge returns the entries for a history page, without the records that the receiver holds.
//
// A history page from which records were left out is an abridged page:
//
//	SHA-256 of the complete page (32) | entries, compressed with DEFLATE
//
// and each entry is
//
//	revision | K | length of the record, or 0 if it is left out | record
//
// The numbers are uvarints, and the revision and K are differences from the previous entry. The hash
// proves that the learner has restored the sender's page, even if the sender has another history.
func Abridge(page []byte, isHeld func(at schema.Position, enc []byte) (bool, error)) (entries []byte, err error) {
	var last schema.Position
	err = schema.EachChange(page, func(at schema.Position, enc []byte) error {
		if held, err := isHeld(at, enc); err != nil {
			return err
		} else if held {
			enc = nil
		}
		entries = binary.AppendUvarint(entries, at.Rev-last.Rev)
		entries = binary.AppendUvarint(entries, uint64(at.K-last.K))
		entries, last = bytesutil.AppendText(entries, enc), at
		return nil
	})
	return entries, err
}

// WriteAbridged writes a history page as the entries that Abridge has returned for it.
func (c *Writer) WriteAbridged(page, entries []byte, records uint64) error {
	sum := sha256.Sum256(page)
	out := bytes.NewBuffer(sum[:])
	z, _ := flate.NewWriter(out, flate.BestSpeed) // the level is valid
	_, err := z.Write(entries)
	if err = cmp.Or(err, z.Close()); err != nil {
		return err
	}
	c.Records += records
	return c.Frame(frameAbridged, out.Bytes())
}

// restore returns the history page that an abridged page stands for.
func (c *Reader) restore(abridged []byte) (page []byte, err error) {
	compressed := abridged[min(sha256.Size, len(abridged)):]
	entries, err := io.ReadAll(io.LimitReader(flate.NewReader(bytes.NewReader(compressed)), schema.MaxFrameSize))
	if err != nil {
		return nil, command.ErrCorrupt.With("state transfer: invalid abridged page: %v", err)
	}
	var own func(schema.Position) []byte
	if c.Own != nil {
		get, done := c.Own()
		defer done()
		own = get
	}
	sum := [sha256.Size]byte(abridged)
	page, err = c.fillIn(entries, sum, own)
	if err != nil && own != nil { // the sender may have been rebuilt from a backup of the receiver's history
		if page, err := c.fillIn(entries, sum, func(at schema.Position) []byte { return asRestored(at, own(at)) }); err == nil {
			return page, nil
		}
	}
	return page, err
}

// asRestored returns a record as a restore would write it, without its lock and its history, or nil if it is invalid.
func asRestored(at schema.Position, enc []byte) []byte {
	var c schema.Change
	if c.DecodeUnverified(at, enc) != nil {
		return nil
	}
	c.Prev, c.Rec.Session = schema.Position{}, ""
	c.Encode(nil, schema.Header{}, nil)
	c.Seal(command.Lineage{})
	return c.Enc
}

// fillIn completes the entries to a page with the given checksum. own may be nil.
func (c *Reader) fillIn(entries []byte, sum [sha256.Size]byte, own func(schema.Position) []byte) (page []byte, _ error) {
	var at schema.Position
	mismatch := &PageMismatch{}
	for f := (bytesutil.Fields{Left: entries}); len(f.Left) > 0 && !f.Failed() && len(page) <= schema.MaxFrameSize; {
		at.Rev += f.Uvarint()
		at.K += uint32(f.Uvarint())
		enc := f.Bytes()
		if len(enc) == 0 {
			if enc = c.Held.get(at); enc == nil && own != nil {
				enc = own(at)
			}
			mismatch.add(at, enc == nil)
		}
		page = schema.AppendChange(page, at, enc)
	}
	if sha256.Sum256(page) != sum {
		return nil, mismatch
	}
	return page, nil
}

// HeldRecords reads the held file once, in history order.
type HeldRecords struct {
	in    *Reader
	page  map[schema.Position][]byte
	last  schema.Position // of page
	ended bool
}

// NewHeldRecords reads records from the saved stream of an earlier transfer.
func NewHeldRecords(file io.Reader) *HeldRecords {
	r := &HeldRecords{in: NewReader(context.Background(), nil, file), page: map[schema.Position][]byte{}}
	_, _ = r.in.Header() // restore detects every fault of the file
	return r
}

// get returns the record at a position, or nil if the file lacks it. r may be nil.
func (r *HeldRecords) get(at schema.Position) []byte {
	if r == nil || r.ended {
		return nil
	}
	for r.last.Less(at) {
		kind, page, err := r.in.frame(nil)
		clear(r.page)
		if err == nil && kind == FrameHistory {
			err = schema.EachChange(page, func(at schema.Position, enc []byte) error {
				r.page[at], r.last = enc, at
				return nil
			})
		}
		r.ended = err != nil
		if r.ended {
			return nil
		}
	}
	return r.page[at]
}

// PageMismatch is the error for an abridged page that the receiver's records do not restore.
type PageMismatch struct {
	// First and last enclose the unreadable records, or else all records that were left out.
	First, Last schema.Position
	Unreadable  bool
}

func (m *PageMismatch) Error() string { return m.Unwrap().Error() }

func (m *PageMismatch) Unwrap() error {
	return command.ErrCorrupt.With("state transfer: the records received earlier do not match the sender's")
}

// add notes a record that was left out.
func (m *PageMismatch) add(at schema.Position, unreadable bool) {
	if m.First.IsZero() || (unreadable && !m.Unreadable) {
		m.First, m.Unreadable = at, unreadable
	}
	if unreadable == m.Unreadable {
		m.Last = at
	}
}
