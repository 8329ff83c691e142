package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"go.etcd.io/bbolt"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/boltfile"
	"github.com/holdfast-db/holdfast/store/disk"
)

// A file never gets smaller by itself: what is dropped from it leaves free pages,
// which later changes fill. When more than half of a file is free it is rewritten:
// a builder makes a new one from it, in the background and without haste, and that
// takes its place.
const (
	rewriteName = "rewrite.db"
	// rewriteInterval is how often the file is looked at, and rewriteLowInterval how often
	// when a rewrite is the only way to free space on a disk that is low on it.
	rewriteInterval    = time.Minute
	rewriteLowInterval = 10 * time.Second
	// rewriteRate is how many bytes of a new file are made per second, and
	// rewriteUnit how many are pushed to the disk at once, so that the syncs of the
	// log find the disk mostly idle and never wait long.
	rewriteRate = 32 << 20
	rewriteUnit = 1 << 20
	// rewriteRounds bounds how often a rewrite goes after what was flushed
	// meanwhile before it makes the flusher wait for the rest.
	rewriteRounds = 8
)

// runRewriter rewrites the file when much of it is free, until stop.
func (s *State) runRewriter() {
	for {
		interval := rewriteInterval
		if s.noHoles.Load() && s.cfg.Disk.IsLow() {
			interval = rewriteLowInterval
		}
		select {
		case <-time.After(interval):
		case <-s.stop:
			return
		}
		if due, err := s.rewriteDue(); err != nil || !due {
			continue // whoever reads the file finds out what is wrong with it
		}
		if err := s.rewrite(); err != nil && !errors.Is(err, command.ErrStopping) {
			s.log.Warn("state file is not made smaller", "error", err)
		}
	}
}

// rewriteDue reports whether more than half of the file is free, as much as is
// worth it, and the disk has room for both files. On a full disk that cannot punch holes,
// less free space is worth it and the new file may use most of the reserve.
func (s *State) rewriteDue() (bool, error) {
	if !s.Backfilled() {
		return false, nil // Backfill makes a new file, too
	}
	free, size, err := freeBytes(filepath.Join(s.cfg.Dir, stateName))
	reserve := int64(s.cfg.Disk.Reserve())
	worth, spare := max(s.cfg.RewriteFree, size/2), 2*reserve
	if s.noHoles.Load() && s.cfg.Disk.IsFull() {
		worth, spare = reserve/8, reserve/4
	}
	if err != nil || s.Err() != nil || free <= worth {
		return false, err
	}
	room, err := disk.Free(s.cfg.Dir)
	return int64(room) > size-free+spare, err
}

// freeBytes is how much of a state file is free pages, and how long it is up to
// the last page that was ever used.
func freeBytes(path string) (free, size int64, err error) {
	p, err := boltfile.Open(path)
	if err != nil {
		return 0, 0, err
	}
	defer p.Close()
	pages, err := p.CountFree()
	return int64(pages) * p.PageSize, int64(p.Pages) * p.PageSize, err
}

// rewrite makes a new file with what the state's file holds and puts it in its
// place, while reads and writes go on. What is in memory is left there.
//
// On an error the file is as it was. A crash leaves one of the two.
func (s *State) rewrite() (err error) {
	if !s.copies.rewriting.TryLock() {
		return errors.New("the state file is being rewritten already")
	}
	defer s.copies.rewriting.Unlock()
	compaction, release := s.holdCompaction()
	defer release()
	s.dropPast()
	start, path := time.Now(), filepath.Join(s.cfg.Dir, rewriteName)
	if err := removeState(path); err != nil {
		return err
	}
	old, m := s.filed()
	b, err := newBuilder(path, &copyHeader{Revision: m.Revision, Lineage: m.Lineage, Compaction: compaction, Floor: compaction.Floor}, s.cfg.MaxData)
	if err != nil {
		return err
	}
	b.unit, b.pace = rewriteUnit, pace{stop: s.stop, rate: rewriteRate, began: start, alone: s.holds.isOverdue}
	if err := s.rebuild(context.Background(), old, b, position{}); err != nil {
		return err
	}
	s.log.Info("state file made smaller", "took", time.Since(start))
	return nil
}

// filed is the state's file, and the meta that it holds.
func (s *State) filed() (*stateFile, meta) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.current.Load().file, s.durable.Load().meta
}

// rebuild completes a builder's file with what the state's has from a position on, and
// puts it in its place. On an error the builder is discarded.
func (s *State) rebuild(ctx context.Context, old *stateFile, b *builder, from position) (err error) {
	defer func() {
		if err != nil {
			b.discard()
			err = fmt.Errorf("rewrite state file: %w", err)
		}
	}()
	b.start()
	from, err = s.rewriteFrom(ctx, old, b, from)
	if derr := b.drain(); err == nil {
		err = derr
	}
	if err != nil {
		return err
	}
	// What is left to be done under the lock is little, and already on its way to
	// the disk.
	if err := b.sync(); err != nil {
		return err
	}
	s.flushing.Lock()
	defer s.flushing.Unlock()
	return s.finishRewrite(old, b, from)
}

// rewriteFrom hands a file's history from a position on and all keys to a builder, and
// what is flushed meanwhile until that is little. It returns where history goes on.
func (s *State) rewriteFrom(ctx context.Context, old *stateFile, b *builder, from position) (position, error) {
	view := func() (*View, error) {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		return s.fileView()
	}
	source, anchor := copySource{view: view, origin: old.origin, out: pagesTo{b}}, b.from.Revision
	if err := source.history(from, anchor); err != nil {
		return from, err
	}
	if err := source.pointers(""); err != nil {
		return from, err
	}
	from = position{rev: anchor + 1}
	for range rewriteRounds {
		m := s.durable.Load().meta
		if m.Revision < from.rev {
			break
		}
		few := m.Revision-from.rev < flushChanges
		if err := source.history(from, m.Revision); err != nil {
			return from, err
		}
		if from = (position{rev: m.Revision + 1}); few {
			break
		}
	}
	return from, nil
}

// finishRewrite adds what was flushed last and exchanges the files. Needs
// flushing: writes go on into memory.
func (s *State) finishRewrite(old *stateFile, b *builder, from position) error {
	if err := s.usable(); err != nil {
		return err
	}
	switch snap := s.current.Load(); {
	case snap.file != old:
		return errReplaced
	case snap.immutable != nil || snap.ahead:
		return errors.New("the state file is unfinished")
	}
	m := s.durable.Load().meta
	b.pace = pace{}
	b.start()
	source := copySource{view: s.fileView, origin: old.origin, out: pagesTo{b}}
	err := source.history(from, m.Revision)
	if derr := b.drain(); err == nil {
		err = derr
	}
	if err == nil {
		err = b.check(&m)
	}
	if err != nil {
		return err
	}
	if err := b.finish(func(tx *writeTx) error { return copyMeta(tx.Tx, old) }); err != nil {
		return err
	}
	if err := b.close(); err != nil {
		return err
	}
	file, _, _, err := openStateFile(b.path, s.cfg.MaxData)
	if err != nil {
		return err
	}
	if file.origin = old.origin; old.local().Floor > 0 {
		file.origin++ // it has more history: nobody is to read half of it here and half there
	}
	if err := s.install(file); err != nil {
		return err
	}
	s.mu.Lock()
	n := *s.current.Load()
	n.file = file
	s.current.Store(&n)
	s.mu.Unlock()
	s.retireLater(old, file)
	return nil
}

// copyMeta copies the records of the meta bucket, except local, from another file.
func copyMeta(to *bbolt.Tx, from *stateFile) error {
	return from.read(func(t *fileTx) error {
		c, err := t.cursor(bucketMeta)
		if err != nil {
			return err
		}
		for err = c.seek(nil); err == nil && c.k != nil; err = c.next() {
			switch string(c.k) {
			case string(recordLocal):
			case string(recordState):
				var m meta
				if m, err = decodeMeta(c.v); err == nil {
					err = putMeta(to, m, nil, false) // in the format that is the new file's
				}
			default:
				err = to.Bucket(bucketMeta).Put(c.k, bytes.Clone(c.v))
			}
			if err != nil {
				return err
			}
		}
		return err
	})
}

// fileView is a view of what the file holds, without what is in memory. While a
// memtable is being written it may be ahead of its meta.
func (s *State) fileView() (*View, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.closed {
		return nil, command.ErrStopping
	}
	snap := &snapshot{active: newMemtable(), meta: s.durable.Load().meta, file: s.current.Load().file}
	v, err := newView(snap)
	if err != nil {
		return nil, err
	}
	if s.current.Load().ahead { // by a delta, which may be rolled back
		v.limit = snap.meta.Revision
	}
	return v, nil
}

// pagesTo hands pages to a builder in this process.
type pagesTo struct{ b *builder }

func (p pagesTo) writeHistory(page []byte, _ uint64) error {
	return p.b.history(append(p.b.buffer(), page...))
}

func (p pagesTo) writePointers(page []byte, _ uint64) error {
	return p.b.pointers(append(p.b.buffer(), page...))
}

// pace holds a writer back to a rate. Its zero value does not.
type pace struct {
	stop  <-chan struct{}
	rate  int64 // bytes per second
	began time.Time
	bytes int64
	// alone, when set, reports that the rate does not apply right now.
	alone func() bool
}

// after waits until bytes more may have been written, or until stop.
func (p *pace) after(bytes int) {
	if p.rate == 0 {
		return
	}
	if p.alone != nil && p.alone() {
		p.began, p.bytes = time.Now(), 0
		return
	}
	p.bytes += int64(bytes)
	ahead := time.Duration(float64(p.bytes)/float64(p.rate)*float64(time.Second)) - time.Since(p.began)
	if ahead <= 0 {
		return
	}
	select {
	case <-time.After(ahead):
	case <-p.stop:
	}
}
