package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
	"github.com/holdfast-db/holdfast/store/internal/transfer"
)

// bbolt never shrinks its file. Dropped records leave free pages, which later changes reuse. When
// more than half of the file is free, a builder copies the contents to a new file, in the
// background and at a limited rate, and the new file replaces the old one.
const (
	// rewriteInterval is how often the free space in the file is checked. rewriteLowInterval
	// applies instead when the disk is low on space and only a rewrite can free any.
	rewriteInterval    = time.Minute
	rewriteLowInterval = 10 * time.Second
	// rewriteRate is the number of bytes of the new file that are written per second, and
	// rewriteUnit is the size of each writeback. They keep the disk mostly idle, so that syncs of
	// the Raft log never wait long.
	rewriteRate = 32 << 20
	rewriteUnit = 1 << 20
	// rewriteRounds limits the number of extra passes in which a rewrite copies the changes that
	// were flushed while it ran. After the last pass, the rewrite blocks the flusher and copies the
	// rest.
	rewriteRounds = 8
)

// runRewriter rewrites the file whenever much of it is free, until the state is closed.
func (s *State) runRewriter() {
	for {
		interval := rewriteInterval
		if s.noHoles.Load() && s.cfg.Disk.IsLow() {
			interval = rewriteLowInterval
		}
		if !retry.Sleep(s.ctx, interval) {
			return
		}
		if due, err := s.rewriteDue(); err != nil || !due {
			continue // readers will report any problem with the file
		}
		if err := s.rewrite(); err != nil && !errors.Is(err, command.ErrStopping) {
			s.log.Warn("cannot shrink the state file", "error", err)
		}
	}
}

// rewriteDue reports whether a rewrite is worthwhile and the disk has room for both files. Normally
// more than half of the file, and more than RewriteFree bytes, must be free. On a full disk that
// cannot punch holes, a smaller gain is enough and the new file may use most of the reserve.
func (s *State) rewriteDue() (bool, error) {
	if !s.Backfilled() {
		return false, nil // Backfill builds a new file anyway
	}
	free, size, err := pages.FreeBytes(filepath.Join(s.cfg.Dir, datadir.StateFile))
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

// rewrite copies the state file to a new file and swaps it in, while reads and writes continue. The
// memtables are not affected.
//
// An error leaves the old file in place, and a crash leaves one of the two files.
func (s *State) rewrite() (err error) {
	if !s.transfers.rewriting.TryLock() {
		return errors.New("the state file is already being rewritten")
	}
	defer s.transfers.rewriting.Unlock()
	compaction, release := s.holdCompaction()
	defer release()
	s.dropPast()
	start, path := time.Now(), filepath.Join(s.cfg.Dir, datadir.RewriteFile)
	if err := pages.RemoveFile(path); err != nil {
		return err
	}
	old, m := s.durableFile()
	header := &transfer.Header{Revision: m.Revision, Lineage: m.Lineage, Compaction: compaction, Floor: compaction.Floor}
	b, err := statefile.NewBuilder(path, header, s.cfg.MaxData)
	if err != nil {
		return err
	}
	b.Unit, b.Limiter = rewriteUnit, statefile.RateLimiter{Ctx: s.ctx, Rate: rewriteRate, Began: start, Unlimited: s.holds.isOverdue}
	if err := s.rebuild(context.Background(), old, b, schema.Position{}); err != nil {
		return err
	}
	s.log.Info("shrank the state file", "took", time.Since(start))
	return nil
}

// durableFile returns the current state file and the metadata that is durable in it.
func (s *State) durableFile() (*statefile.File, schema.Meta) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.current.Load().file, s.durable.Load().meta
}

// rebuild copies the contents of the old file to the builder's file, and then replaces the old file
// with the new one. It copies all keys, and the history from the given position on. It discards the
// builder on error.
func (s *State) rebuild(ctx context.Context, old *statefile.File, b *statefile.Builder, from schema.Position) (err error) {
	defer func() {
		if err != nil {
			b.Discard()
			err = fmt.Errorf("rewrite state file: %w", err)
		}
	}()
	b.Start()
	from, err = s.rewriteFrom(ctx, old, b, from)
	if err = cmp.Or(err, b.Drain()); err != nil {
		return err
	}
	// Sync before taking the lock, so that little remains to be written while the flusher is
	// blocked.
	if err := b.Sync(); err != nil {
		return err
	}
	s.flushing.Lock()
	defer s.flushing.Unlock()
	return s.finishRewrite(old, b, from)
}

// rewriteFrom passes all keys of the old file, and its history from the given position on, to the
// builder. It then repeatedly passes the changes that were flushed meanwhile, until few remain. It
// returns the position of the first change that it has not passed.
func (s *State) rewriteFrom(ctx context.Context, old *statefile.File, b *statefile.Builder, from schema.Position) (schema.Position, error) {
	view := func() (*View, error) {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		return s.fileView()
	}
	source, anchor := pageSource{view: view, origin: old.Origin, out: b}, b.From.Revision
	if err := source.history(from, anchor); err != nil {
		return from, err
	}
	if err := source.pointers(""); err != nil {
		return from, err
	}
	from = schema.Position{Rev: anchor + 1}
	for range rewriteRounds {
		m := s.durable.Load().meta
		if m.Revision < from.Rev {
			break
		}
		few := m.Revision-from.Rev < statefile.FlushChanges
		if err := source.history(from, m.Revision); err != nil {
			return from, err
		}
		from = (schema.Position{Rev: m.Revision + 1})
		if few {
			break
		}
	}
	return from, nil
}

// finishRewrite adds the last flushed changes and swaps the files. The caller must hold s.flushing.
// Writes continue in the memtable meanwhile.
func (s *State) finishRewrite(old *statefile.File, b *statefile.Builder, from schema.Position) error {
	if err := s.usable(); err != nil {
		return err
	}
	switch ver := s.current.Load(); {
	case ver.file != old:
		return errReplaced
	case ver.immutable != nil || ver.ahead:
		return errors.New("the state file has an unfinished write")
	}

	m := s.durable.Load().meta
	b.Limiter = statefile.RateLimiter{}
	b.Start()
	source := pageSource{view: s.fileView, origin: old.Origin, out: b}
	err := source.history(from, m.Revision)
	if err := cmp.Or(err, b.Drain()); err != nil {
		return err
	}

	if err := b.Check(&m); err != nil {
		return err
	}
	if err := b.FinishLike(old); err != nil {
		return err
	}
	if err := b.Close(); err != nil {
		return err
	}

	file, _, _, err := statefile.Open(b.Path, s.cfg.MaxData)
	if err != nil {
		return err
	}
	file.Origin = old.Origin
	if old.Local().Floor > 0 {
		file.Origin++ // the new file has more history, so readers must not mix the two
	}
	if err := s.install(file); err != nil {
		return err
	}

	s.mu.Lock()
	n := *s.current.Load()
	n.file = file
	s.current.Store(&n)
	s.mu.Unlock()
	s.closeLater(old, file)
	return nil
}

// fileView returns a view of the state file alone, without the memtables. During a flush the file
// may be ahead of the view's metadata.
func (s *State) fileView() (*View, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.closed {
		return nil, command.ErrStopping
	}
	ver := &stateVersion{active: newMemtable(), meta: s.durable.Load().meta, file: s.current.Load().file}
	v, err := newView(ver)
	if err != nil {
		return nil, err
	}
	if s.current.Load().ahead { // a delta is being written, and may be rolled back
		v.limit = ver.meta.Revision
	}
	return v, nil
}
