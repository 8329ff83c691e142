package store

import (
	"os"
	"path/filepath"

	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
	"github.com/holdfast-db/holdfast/store/internal/transfer"
)

// A full transfer cannot resume once the sender has compacted its anchor. The sender then starts a new
// one, but leaves out the records that the learner holds. Records never change and arrive in history
// order, so the learner holds each record that is still current and lies before the position that it
// had reached. It reads them from its former resume file, which is now called the held file.
//
// A page without those records is an abridged page; see transfer.Abridge.
//
// The new transfer has no pointer pages, because they would be sent again after every outage. The
// learner derives the pointers from the history.

func heldPath(dir string) string { return filepath.Join(dir, datadir.IncomingDir, datadir.HeldFile) }

// abridger is a pageWriter that leaves out the current records before the position held, and the
// records in own.
type abridger struct {
	*transfer.Writer
	view func() (*View, error)
	held schema.Position
	own  transfer.Offer
}

func (a abridger) WriteHistory(page []byte, records uint64) error {
	if first := schema.PositionFromBound(page); !first.Less(a.held) && !first.Less(a.own.Before) {
		return a.Writer.WriteHistory(page, records)
	}
	entries, err := a.entries(page)
	if err != nil {
		return err
	}
	return a.WriteAbridged(page, entries, records)
}

func (a abridger) entries(page []byte) (entries []byte, err error) {
	v, err := a.view()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	return transfer.Abridge(page, func(at schema.Position, enc []byte) (bool, error) { return a.isHeld(v, at, enc) })
}

// isHeld reports whether the receiver holds a record.
func (a abridger) isHeld(v *View, at schema.Position, enc []byte) (bool, error) {
	switch offered := at.Less(a.own.Before); {
	case a.own.InGap(at), !offered && !at.Less(a.held):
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
func (s *State) heldBefore(b *statefile.Builder) (held schema.Position, path string) {
	if _, err := os.Stat(heldPath(s.cfg.Dir)); err == nil {
		held, path = b.From.Received, heldPath(s.cfg.Dir)
	}
	if _, err := os.Stat(resumePath(s.cfg.Dir)); err == nil && held.Less(b.Next) {
		held, path = b.Next, resumePath(s.cfg.Dir)
	}
	return held, path
}

// startOver replaces the interrupted transfer b with the one that h begins, and keeps b's records in
// the held file.
func (s *State) startOver(b *statefile.Builder, h *transfer.Header) (*statefile.Builder, error) {
	_, path := s.heldBefore(b)
	s.suspendIncoming()
	if err := os.Rename(path, heldPath(s.cfg.Dir)); err != nil {
		s.dropIncoming()
		return nil, err
	}
	return s.newIncomingBuilder(h)
}
