package store

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// The scrub reads the whole state file once per period. It finds corruption while peers still have
// the lost data, and before a reader needs it. It verifies:
//
//   - the checksum of each page in use;
//   - the checksum and order of each history record, and that no record is missing at or above the
//     compaction point;
//   - the checksum of each pointer, and that it points to a record of its key;
//   - the number of keys, which reveals keys that a corrupt page hides.
//
// Like any other reader, the scrub reads through the page cache.

const (
	// scrubPage and scrubPageTime limit the bytes read and the time spent under one view.
	scrubPage     = 256 << 10
	scrubPageTime = 20 * time.Millisecond
	// scrubCountTime limits the single view under which all keys are counted. The count is skipped
	// if it takes longer.
	scrubCountTime = 8 * time.Second
	// A pass aims to finish 1/scrubSlack of the period early.
	scrubSlack = 10
)

// runScrub runs one pass after another until the state is closed. The first pass is fast, because the
// corruption list does not survive a restart, and a failing disk could not store it. That pass also
// computes missing page checksums, for which it runs even if the scrub is disabled.
func (s *State) runScrub() {
	file := s.current.Load().file
	if incomplete := !s.readOnly && file.sums.Incomplete(); incomplete || s.cfg.ScrubPeriod > 0 {
		limiter := rateLimiter{ctx: s.ctx, rate: rewriteRate, began: time.Now()}
		if err := s.scrub(func(bytes int) error { limiter.wait(bytes); return nil }); err == nil {
			if incomplete {
				s.saveChecksums(file)
			}
			s.scrubbed.Store(time.Now().UnixNano())
		}
	}
	for s.cfg.ScrubPeriod > 0 {
		began := time.Now()
		err := s.scrub(s.scrubPause(s.cfg.ScrubPeriod))
		switch {
		case errors.Is(err, command.ErrStopping):
			return
		case err != nil:
			s.log.Warn("background integrity check of the state file stopped early", "error", err)
		default:
			s.scrubbed.Store(time.Now().UnixNano())
			s.log.Debug("background integrity check of the state file finished", "took", time.Since(began))
		}
		if !retry.Sleep(s.ctx, max(time.Second, s.cfg.ScrubPeriod-time.Since(began))) {
			return
		}
	}
}

// scrubPause returns a function that pauses after the given number of bytes, so that a pass over the
// file at its current size takes about one period.
func (s *State) scrubPause(period time.Duration) func(bytes int) error {
	size := int64(1)
	_ = s.scrubView(func(t *fileTx, _ *schema.Meta) error {
		size = max(size, int64(t.shared.pages.Size()))
		return nil
	})
	period -= period / scrubSlack
	return func(bytes int) error {
		return s.sleep(time.Duration(float64(period) * min(float64(bytes)/float64(size), 1)))
	}
}

// scrub runs one pass and adds its findings to the file's corruption list. It returns an error only
// if it could not finish.
func (s *State) scrub(pause func(bytes int) error) error {
	for _, part := range []func(pause func(int) error) error{s.scrubHistory, s.scrubPointers, s.scrubRest} {
		if err := part(pause); err != nil {
			return err
		}
	}
	return s.scrubCount()
}

// scrubView runs fn on a view of the file alone. It ignores corruption errors, which fn must
// already have reported, so that the pass continues.
func (s *State) scrubView(fn func(t *fileTx, m *schema.Meta) error) error {
	v, err := s.fileView()
	if err != nil {
		return err
	}
	defer v.Close()
	if err := fn(v.file, &v.version.meta); !errors.Is(err, command.ErrCorrupt) {
		return err
	}
	return nil
}

// scrubTable passes each record of a table to the visit callback until that returns false. It opens
// a new view after every scrubPage bytes. After a read error it tries again with a new view, as
// long as it makes progress. Finally it calls the end callback to check the table as a whole,
// unless the last read failed.
func (s *State) scrubTable(table []byte, pause func(int) error,
	visit func(t *fileTx, m *schema.Meta, k, v []byte) bool, end func(m *schema.Meta) error,
) error {
	for next, more := []byte(nil), true; more; {
		size, first := 0, bytes.Clone(next)
		if err := s.scrubView(func(t *fileTx, m *schema.Meta) error {
			more = false
			cursor, err := t.cursor(table)
			if err != nil {
				return t.report(corruptFile(err))
			}
			began := time.Now()
			for err = cursor.Seek(next); err == nil && cursor.Key != nil; err = cursor.Next() {
				if !visit(t, m, cursor.Key, cursor.Value) {
					break
				}
				next = append(append(next[:0], cursor.Key...), 0)
				size += len(cursor.Key) + len(cursor.Value)
				if size >= scrubPage || time.Since(began) > scrubPageTime {
					more = true
					break
				}
			}
			switch {
			case err != nil:
				more = bytes.Compare(first, next) < 0
			case !more:
				err = t.report(end(m))
			}
			return t.report(corruptFile(err))
		}); err != nil {
			return err
		}
		if err := pause(size); err != nil {
			return err
		}
	}
	return nil
}

func (s *State) scrubHistory(pause func(int) error) error {
	var last continuity
	return s.scrubTable(schema.BucketHistory, pause, func(t *fileTx, m *schema.Meta, k, v []byte) bool {
		at, err := schema.DecodePosition(k)
		if err != nil {
			_ = t.report(corruptAt(schema.BucketHistory, k, err))
			return true
		}
		if at.Rev > m.Revision {
			return false // a running flush wrote this record
		}
		var ch schema.Change
		if err := ch.Decode(at, v, ""); err != nil {
			_ = t.report(corruptChange(at, err))
			last = continuity{}
		} else if err := last.advance(at, t.file.floor(m.Oldest)); err != nil {
			_ = t.report(err)
		}
		return true
	}, func(m *schema.Meta) error { return last.end(m.Revision, s.current.Load().file.floor(m.Oldest)) })
}

func (s *State) scrubPointers(pause func(int) error) error {
	for _, table := range [][]byte{schema.BucketKeys, schema.BucketTombs} {
		deleted := string(table) == string(schema.BucketTombs)
		if err := s.scrubTable(table, pause, func(t *fileTx, m *schema.Meta, k, v []byte) bool {
			_ = t.report(corruptAt(table, k, t.checkPointer(k, v, deleted, m.Oldest)))
			return true
		}, func(*schema.Meta) error { return nil }); err != nil {
			return err
		}
	}
	return nil
}

// checkPointer verifies that a key's pointer refers to a change of that key. The change must be a
// delete if the deleted flag is set, and must not be one otherwise. A delete below the compaction
// point may have been dropped already.
func (t *fileTx) checkPointer(key, pointer []byte, deleted bool, oldest uint64) error {
	p, err := schema.DecodePointer(key, pointer)
	if err != nil || deleted && p.At.Rev < oldest {
		return err
	}
	at := p.At
	var c schema.Change
	switch ok, err := t.change(at, string(key), &c); {
	case err != nil:
		return nil // change has reported it
	case !ok:
		return t.report(corruptChange(at, command.ErrCorrupt.With("history has no revision %d.%d, which key %q points to", at.Rev, at.K, key)))
	case c.Deleted != deleted:
		return command.ErrCorrupt.With("pointer of key %q and its change disagree on whether the key is deleted", key)
	case c.Pointer() != p:
		return command.ErrCorrupt.With("pointer of key %q does not match its change", key)
	}
	return nil
}

// scrubRest verifies the pages that hold neither history nor keys.
func (s *State) scrubRest(func(int) error) error {
	return s.scrubView(func(t *fileTx, _ *schema.Meta) error {
		return t.report(corruptFile(pages.Guard(t.checkRest)))
	})
}

func (t *fileTx) checkRest() error {
	if _, err := t.root(schema.BucketMeta); err != nil { // verifies the pages that list the tables
		return err
	}
	for _, name := range [][]byte{schema.BucketMeta, schema.BucketUndo} {
		if err := t.shared.pages.VerifyTable(name); err != nil {
			return err
		}
	}
	return t.shared.pages.VerifyFreelist()
}

// saveChecksums writes newly computed checksums to the checksum file.
func (s *State) saveChecksums(file *stateFile) {
	s.flushing.Lock()
	defer s.flushing.Unlock()
	if s.current.Load().file == file && s.usable() == nil {
		file.sums.SaveAll()
	}
}

// scrubCount counts the keys under a single view and compares the result with the file's metadata.
func (s *State) scrubCount() error {
	return s.scrubView(func(t *fileTx, _ *schema.Meta) error {
		var m schema.Meta
		if err := pages.Guard(func() (err error) { m, err = t.meta(); return err }); err != nil {
			return t.report(corruptFile(err))
		}
		if last, err := t.last(); err != nil || last.Rev > m.Revision {
			return t.report(corruptFile(err)) // during a flush, the tables are ahead of the metadata
		}
		cursor, err := t.cursor(schema.BucketKeys)
		if err != nil {
			return t.report(corruptFile(err))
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
		return t.report(corruptFile(err))
	})
}

// last returns the position of the last change in the file.
func (t *fileTx) last() (schema.Position, error) {
	c, err := t.cursor(schema.BucketHistory)
	if err != nil {
		return schema.Position{}, err
	}
	if err := c.Last(); err != nil || c.Key == nil {
		return schema.Position{}, err
	}
	return schema.DecodePosition(c.Key)
}
