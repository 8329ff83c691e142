package store

import (
	"bufio"
	"context"
	"io"
	"math"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// liveSpool finds the records that are current at the end of a sequence of changes, using bounded
// memory. Each change holds the position of the change that it replaces. The spool sorts these
// positions, so that one pass in history order can skip the replaced changes.
type liveSpool struct {
	changes  *changeSpool // without the deletes
	replaced *TempFile    // sorted positions
}

// newLiveSpool copies the replayed changes to temporary files. The caller must close the spool.
func newLiveSpool(tmp Scratch, replay Replay) (*liveSpool, error) {
	changes, err := newChangeSpool(tmp)
	if err != nil {
		return nil, err
	}
	replaced, err := tmp.Create()
	if err != nil {
		changes.close()
		return nil, err
	}
	s := &liveSpool{changes, replaced}
	if err := s.fill(replay); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *liveSpool) fill(replay Replay) error {
	if err := replay(func(c *command.Change) (err error) {
		if prev := (schema.Position{Rev: c.Prev.Revision, K: c.Prev.K}); !prev.IsZero() {
			b := prev.Bytes()
			err = s.changes.sorter.add(schema.StringOf(b[:]), schema.Pointer{Deleted: true})
		}
		if err == nil && !c.Deleted {
			err = s.changes.add(c)
		}
		return err
	}); err != nil {
		return err
	}
	sorted := bufio.NewWriter(s.replaced)
	if err := s.changes.sorted(func(key []byte) error { _, err := sorted.Write(key); return err }); err != nil {
		return err
	}
	s.changes.sorter.close()
	s.changes.sorter = keySorter{} // free the memory
	return sorted.Flush()
}

func (s *liveSpool) close() {
	s.changes.close()
	s.replaced.Close()
}

// skipReplaced returns a filter that passes a record to fn unless a spooled change has replaced it.
// The records must arrive in history order. They may be older than the spooled changes.
func (s *liveSpool) skipReplaced(fn func(schema.Position, *command.Record) error) func(schema.Position, *command.Record) error {
	var next schema.Position
	positions, b := bufio.NewReader(s.replaced.Reader()), make([]byte, schema.PositionSize)
	return func(at schema.Position, rec *command.Record) error {
		for next.Less(at) {
			switch _, err := io.ReadFull(positions, b); err {
			case nil:
				next, _ = schema.DecodePosition(b)
			case io.EOF:
				next = schema.Position{Rev: math.MaxUint64, K: math.MaxUint32}
			default:
				return err
			}
		}
		if next == at {
			return nil
		}
		return fn(at, rec)
	}
}

// each calls fn, in history order, for each spooled record that has not been replaced. The record
// is valid only during the call.
func (s *liveSpool) each(ctx context.Context, fn func(schema.Position, *command.Record) error) error {
	changes, take := bufio.NewReaderSize(contextReader{ctx, s.changes.file.Reader()}, 64<<10), s.skipReplaced(fn)
	var c schema.Change
	for {
		if _, err := readSpooled(changes, &c); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		if err := take(c.At, &c.Rec); err != nil {
			return err
		}
	}
}
