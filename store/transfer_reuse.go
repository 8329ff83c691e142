package store

import (
	"bytes"
	"cmp"
	"compress/flate"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"io"
	"os"
	"path/filepath"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// A full transfer cannot resume once the sender has compacted its anchor. The sender then starts a new
// one, but leaves out the records that the learner holds. Records never change and arrive in history
// order, so the learner holds each record that is still current and lies before the position that it
// had reached. It reads them from its former resume file, which is now called the held file.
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
//
// The new transfer has no pointer pages, because they would be sent again after every outage. The
// learner derives the pointers from the history.

func heldPath(dir string) string { return filepath.Join(dir, datadir.IncomingDir, datadir.HeldFile) }

// abridger is a pageWriter that leaves out the current records before the position held, and the
// records in own.
type abridger struct {
	*transferWriter
	view func() (*View, error)
	held schema.Position
	own  recordOffer
}

func (a abridger) writeHistory(page []byte, records uint64) error {
	if first := schema.PositionFromBound(page); !first.Less(a.held) && !first.Less(a.own.Before) {
		return a.transferWriter.writeHistory(page, records)
	}
	entries, err := a.entries(page)
	if err != nil {
		return err
	}
	sum := sha256.Sum256(page)
	out := bytes.NewBuffer(sum[:])
	z, _ := flate.NewWriter(out, flate.BestSpeed) // the level is valid
	_, err = z.Write(entries)
	if err = cmp.Or(err, z.Close()); err != nil {
		return err
	}
	a.records += records
	return a.frame(frameAbridged, out.Bytes())
}

func (a abridger) entries(page []byte) (entries []byte, err error) {
	v, err := a.view()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	var last schema.Position
	err = schema.EachChange(page, func(at schema.Position, enc []byte) error {
		if held, err := a.isHeld(v, at, enc); err != nil {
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

// isHeld reports whether the receiver holds a record.
func (a abridger) isHeld(v *View, at schema.Position, enc []byte) (bool, error) {
	switch offered := at.Less(a.own.Before); {
	case a.own.inGap(at), !offered && !at.Less(a.held):
		return false, nil
	case offered && at.Rev >= a.own.Floor:
		return true, nil
	}
	var c schema.Change
	if err := c.Decode(at, enc, ""); err != nil || c.Table != schema.TableKV || c.Deleted {
		return false, err
	}
	l, ok, err := v.find(c.Rec.Key, true)
	return ok && l.at == at, err
}

// heldBefore returns the position before which the interrupted transfer b has left records to reuse,
// and the file that has them. The position is zero if there are none.
func (s *State) heldBefore(b *builder) (held schema.Position, path string) {
	if _, err := os.Stat(heldPath(s.cfg.Dir)); err == nil {
		held, path = b.from.Received, heldPath(s.cfg.Dir)
	}
	if _, err := os.Stat(resumePath(s.cfg.Dir)); err == nil && held.Less(b.next) {
		held, path = b.next, resumePath(s.cfg.Dir)
	}
	return held, path
}

// startOver replaces the interrupted transfer b with the one that h begins, and keeps b's records in
// the held file.
func (s *State) startOver(b *builder, h *transferHeader) (*builder, error) {
	_, path := s.heldBefore(b)
	s.suspendIncoming()
	if err := os.Rename(path, heldPath(s.cfg.Dir)); err != nil {
		s.dropIncoming()
		return nil, err
	}
	return s.newIncomingBuilder(h)
}

// heldRecords reads the held file once, in history order.
type heldRecords struct {
	in    *transferReader
	page  map[schema.Position][]byte
	last  schema.Position // of page
	ended bool
}

func newHeldRecords(file io.Reader) *heldRecords {
	r := &heldRecords{in: newTransferReader(context.Background(), nil, file), page: map[schema.Position][]byte{}}
	_, _ = r.in.header() // restore detects every fault of the file
	return r
}

// get returns the record at a position, or nil if the file lacks it. r may be nil.
func (r *heldRecords) get(at schema.Position) []byte {
	if r == nil || r.ended {
		return nil
	}
	for r.last.Less(at) {
		kind, page, err := r.in.frame(nil)
		if clear(r.page); err == nil && kind == frameHistory {
			err = schema.EachChange(page, func(at schema.Position, enc []byte) error {
				r.page[at], r.last = enc, at
				return nil
			})
		}
		if r.ended = err != nil; r.ended {
			return nil
		}
	}
	return r.page[at]
}

// pageMismatch is the error for an abridged page that the receiver's records do not restore.
type pageMismatch struct {
	// first and last enclose the unreadable records, or else all records that were left out.
	first, last schema.Position
	unreadable  bool
}

func (m *pageMismatch) Error() string { return m.Unwrap().Error() }

func (m *pageMismatch) Unwrap() error {
	return command.ErrCorrupt.With("state transfer: the records received earlier do not match the sender's")
}

// add notes a record that was left out.
func (m *pageMismatch) add(at schema.Position, unreadable bool) {
	if m.first.IsZero() || unreadable && !m.unreadable {
		m.first, m.unreadable = at, unreadable
	}
	if unreadable == m.unreadable {
		m.last = at
	}
}

// restore returns the history page that an abridged page stands for.
func (c *transferReader) restore(abridged []byte) (page []byte, err error) {
	compressed := abridged[min(sha256.Size, len(abridged)):]
	entries, err := io.ReadAll(io.LimitReader(flate.NewReader(bytes.NewReader(compressed)), schema.MaxFrameSize))
	if err != nil {
		return nil, command.ErrCorrupt.With("state transfer: invalid abridged page: %v", err)
	}
	var own *View
	if c.own != nil {
		if own, err = c.own.view(); err == nil { // otherwise its records count as unreadable
			defer own.Close()
		}
	}
	var at schema.Position
	mismatch := &pageMismatch{}
	for f := (bytesutil.Fields{Left: entries}); len(f.Left) > 0 && !f.Failed() && len(page) <= schema.MaxFrameSize; {
		at.Rev += f.Uvarint()
		at.K += uint32(f.Uvarint())
		enc := f.Bytes()
		if len(enc) == 0 {
			if enc = c.held.get(at); enc == nil {
				enc = ownRecord(own, at)
			}
			mismatch.add(at, enc == nil)
		}
		page = schema.AppendChange(page, at, enc)
	}
	if sha256.Sum256(page) != [sha256.Size]byte(abridged) {
		return nil, mismatch
	}
	return page, nil
}
