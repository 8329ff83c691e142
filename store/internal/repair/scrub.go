package repair

import (
	"bytes"
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
)

const (
	// ScrubPage and scrubPageTime limit the bytes read and the time spent under one view.
	ScrubPage     = 256 << 10
	scrubPageTime = 20 * time.Millisecond
	// scrubCountTime limits the single view under which all keys are counted. The count is skipped
	// if it takes longer.
	scrubCountTime = 8 * time.Second
)

// Scrub is one pass over the whole state file. It finds corruption while peers still have
// the lost data, and before a reader needs it. It verifies:
//
//   - the checksum of each page in use;
//   - the checksum and order of each history record, and that no record is missing at or above the
//     compaction point;
//   - the checksum of each pointer, and that it points to a record of its key;
//   - the number of keys, which reveals keys that a corrupt page hides.
//
// Like any other reader, the scrub reads through the page cache.
type Scrub struct {
	// View runs fn on a new view of the file, and ignores the corruption errors of fn.
	View func(fn func(t *statefile.Tx, m *schema.Meta) error) error
	// Floor is the method of that name of the current file.
	Floor func(oldest uint64) uint64
	// Pause is called between two views, with the number of bytes read.
	Pause func(bytes int) error
}

// Run adds its findings to the file's corruption list. It returns an error only if it could not finish.
func (s Scrub) Run() error {
	for _, part := range []func() error{s.scrubHistory, s.scrubPointers, s.scrubRest} {
		if err := part(); err != nil {
			return err
		}
	}
	return s.scrubCount()
}

// scrubTable passes each record of a table to the visit callback until that returns false. It opens
// a new view after every ScrubPage bytes. After a read error it tries again with a new view, as
// long as it makes progress. Finally it calls the end callback to check the table as a whole,
// unless the last read failed.
func (s Scrub) scrubTable(table []byte,
	visit func(t *statefile.Tx, m *schema.Meta, k, v []byte) bool, end func(m *schema.Meta) error,
) error {
	for next, more := []byte(nil), true; more; {
		size, first := 0, bytes.Clone(next)
		if err := s.View(func(t *statefile.Tx, m *schema.Meta) error {
			more = false
			cursor, err := t.Cursor(table)
			if err != nil {
				return t.Report(statefile.CorruptFile(err))
			}
			began := time.Now()
			for err = cursor.Seek(next); err == nil && cursor.Key != nil; err = cursor.Next() {
				if !visit(t, m, cursor.Key, cursor.Value) {
					break
				}
				next = append(append(next[:0], cursor.Key...), 0)
				size += len(cursor.Key) + len(cursor.Value)
				if size >= ScrubPage || time.Since(began) > scrubPageTime {
					more = true
					break
				}
			}
			switch {
			case err != nil:
				more = bytes.Compare(first, next) < 0
			case !more:
				err = t.Report(end(m))
			}
			return t.Report(statefile.CorruptFile(err))
		}); err != nil {
			return err
		}
		if err := s.Pause(size); err != nil {
			return err
		}
	}
	return nil
}

func (s Scrub) scrubHistory() error {
	var last statefile.Continuity
	return s.scrubTable(schema.BucketHistory, func(t *statefile.Tx, m *schema.Meta, k, v []byte) bool {
		at, err := schema.DecodePosition(k)
		if err != nil {
			_ = t.Report(statefile.CorruptAt(schema.BucketHistory, k, err))
			return true
		}
		if at.Rev > m.Revision {
			return false // a running flush wrote this record
		}
		var ch schema.Change
		if err := ch.Decode(at, v, ""); err != nil {
			_ = t.Report(statefile.CorruptChange(at, err))
			last = statefile.Continuity{}
		} else if err := last.Advance(at, t.File.Floor(m.Oldest)); err != nil {
			_ = t.Report(err)
		}
		return true
	}, func(m *schema.Meta) error { return last.End(m.Revision, s.Floor(m.Oldest)) })
}

func (s Scrub) scrubPointers() error {
	for _, table := range [][]byte{schema.BucketKeys, schema.BucketTombs} {
		deleted := string(table) == string(schema.BucketTombs)
		if err := s.scrubTable(table, func(t *statefile.Tx, m *schema.Meta, k, v []byte) bool {
			_ = t.Report(statefile.CorruptAt(table, k, checkPointer(t, k, v, deleted, m.Oldest)))
			return true
		}, func(*schema.Meta) error { return nil }); err != nil {
			return err
		}
	}
	return nil
}

// scrubRest verifies the pages that hold neither history nor keys.
func (s Scrub) scrubRest() error {
	return s.View(func(t *statefile.Tx, _ *schema.Meta) error {
		return t.Report(statefile.CorruptFile(pages.Guard(func() error { return checkRest(t) })))
	})
}

// scrubCount counts the keys under a single view and compares the result with the file's metadata.
func (s Scrub) scrubCount() error {
	return s.View(func(t *statefile.Tx, _ *schema.Meta) error {
		var m schema.Meta
		if err := pages.Guard(func() (err error) { m, err = t.Meta(); return err }); err != nil {
			return t.Report(statefile.CorruptFile(err))
		}
		if last, err := t.Last(); err != nil || last.Rev > m.Revision {
			return t.Report(statefile.CorruptFile(err)) // during a flush, the tables are ahead of the metadata
		}
		cursor, err := t.Cursor(schema.BucketKeys)
		if err != nil {
			return t.Report(statefile.CorruptFile(err))
		}
		began, n := time.Now(), uint64(0)
		for err = cursor.Seek(nil); err == nil && cursor.Key != nil; err = cursor.Next() {
			if n++; n%4096 == 0 && time.Since(began) > scrubCountTime {
				return nil
			}
		}
		if err == nil && n != m.Keys {
			err = &pages.CorruptionError{Table: string(schema.BucketKeys), Problem: fmt.Sprintf("found %d keys, expected %d", n, m.Keys)}
		}
		return t.Report(statefile.CorruptFile(err))
	})
}

// checkPointer verifies that a key's pointer refers to a change of that key. The change must be a
// delete if the deleted flag is set, and must not be one otherwise. A delete below the compaction
// point may have been dropped already.
func checkPointer(t *statefile.Tx, key, pointer []byte, deleted bool, oldest uint64) error {
	p, err := schema.DecodePointer(key, pointer)
	if err != nil || (deleted && p.At.Rev < oldest) {
		return err
	}
	at := p.At
	var c schema.Change
	switch ok, err := t.Change(at, string(key), &c); {
	case err != nil:
		return nil // change has reported it
	case !ok:
		return t.Report(statefile.CorruptChange(at, command.ErrCorrupt.With("history has no revision %d.%d, which key %q points to", at.Rev, at.K, key)))
	case c.Deleted != deleted:
		return command.ErrCorrupt.With("pointer of key %q and its change disagree on whether the key is deleted", key)
	case c.Pointer() != p:
		return command.ErrCorrupt.With("pointer of key %q does not match its change", key)
	}
	return nil
}

func checkRest(t *statefile.Tx) error {
	if _, err := t.Root(schema.BucketMeta); err != nil { // verifies the pages that list the tables
		return err
	}
	for _, name := range [][]byte{schema.BucketMeta, schema.BucketUndo} {
		if err := t.Pages().VerifyTable(name); err != nil {
			return err
		}
	}
	return t.Pages().VerifyFreelist()
}
