package journal

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/restore"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// RestoreDir writes a data directory with the state at p. See store.RestoreDir. It reads the base
// once, and the segments after it twice. If p is not the newest point, it also reads that for its locks.
//
// The first attempt skips the checksums of the segments, which would take a quarter of the time.
// The lineage at p is a hash of all changes, and proves them just as well. Only the checksums can
// tell which file is corrupt, though, so if the segments seem wrong, RestoreDir starts over with them.
func (r *Reader) RestoreDir(ctx context.Context, p Point, to restore.Target) (restored restore.RestoredDir, err error) {
	if to.Succeed && p.Span.Composed() {
		return restored, command.ErrJournal.With("it was not written by a cluster, so it has none to succeed")
	}
	for _, f := range r.listed.files {
		to.AfterEpoch = max(to.AfterEpoch, f.Timeline.Epoch)
	}
	var s *dirSource
	attempt := func() (err error) {
		s = &dirSource{Reader: r, ctx: ctx, p: p}
		from := restore.Source{Replay: s.replay, Replaced: s.replaced}
		restored, err = store.RestoreDir(ctx, to, from)
		return err
	}
	r.trusting = true
	err = attempt()
	r.trusting = false
	if err != nil && s.unreadable {
		err = r.RetryWithoutCorruptFiles(attempt)
	}
	return restored, err
}

// dirSource reads the journal for one attempt of RestoreDir.
type dirSource struct {
	*Reader
	ctx context.Context
	p   Point
	// balance detects a difference between the two passes over the segments. The first adds a hash
	// of each predecessor, and the second subtracts it.
	balance uint64
	// unreadable is set if the attempt has failed because of the journal, and not the directory.
	unreadable bool
}

var predecessorSeed = maphash.MakeSeed()

// hashPredecessor returns a hash of the position of the change that c replaces, or 0 if there is none.
func hashPredecessor(c *command.Change) uint64 {
	if c.Prev.Revision == 0 {
		return 0
	}
	return maphash.Comparable(predecessorSeed, [2]uint64{c.Prev.Revision, uint64(c.Prev.K)})
}

// replaced implements restore.Source.Replaced.
func (s *dirSource) replaced(fn func(command.Position) error) error {
	span, base, err := s.baseOf(s.p, s.p.Revision)
	if err != nil {
		return err
	}
	var failed error
	take := func(c *command.Change) error {
		s.balance += hashPredecessor(c)
		failed = fn(c.Prev)
		return failed
	}
	_, err = s.eachBlock(s.ctx, span, base.To, s.p.Revision, func(f *File, b *block, at command.PointInTime) (command.PointInTime, error) {
		return b.to, b.withPage(f, s.ids, func(page []byte) error { return store.ReadPageUnverified(page, at.Revision, s.p.Revision, take) })
	})
	s.unreadable = err != nil && !errors.Is(err, failed)
	return err
}

// replay implements restore.Source.Replay.
func (s *dirSource) replay(fn func(*command.Change) error) (snapfile.Info, error) {
	var failed error
	locks := NewLocks()
	take := func(c *command.Change) error {
		locks.Observe(c)
		failed = fn(c)
		return failed
	}
	var origin snapfile.Origin
	base := func(info snapfile.Info) {
		locks.observeBase(info)
		origin = info.Origin
	}
	info, reached, err := s.Reader.replay(s.ctx, s.p, s.p.Revision, take, visitor{base: base, origin: &origin, unverified: func(c *command.Change) error {
		s.balance -= hashPredecessor(c)
		return take(c)
	}})
	switch {
	case err != nil:
	case reached.Lineage != s.p.Lineage:
		err = command.ErrJournal.With("its changes do not lead to the lineage of revision %d", s.p.Revision)
	case s.balance != 0:
		err = errMisread
	default:
		info.Locks = s.sourceLocks(s.ctx, s.p, locks)
		info.Origin = origin
		err = info.Origin.MoveTo(s.p.Moment)
	}
	s.unreadable = err != nil && !errors.Is(err, failed)
	info.Revision, info.Wall = s.p.Revision, s.p.Time
	if err == nil && !info.Covers("") {
		err = fmt.Errorf("the journal holds only the keys that begin with %q; restore it into a running cluster with --prefix", info.Prefix)
	}
	return info, err
}

// Members reads all files that lead to p, and returns the cluster's members at that point.
func (r *Reader) Members(ctx context.Context, p Point) ([]command.Member, error) {
	var origin snapfile.Origin
	skip := func(*command.Change) error { return nil }
	err := r.RetryWithoutCorruptFiles(func() error {
		_, _, err := r.replay(ctx, p, p.Revision, skip, visitor{base: func(info snapfile.Info) { origin = info.Origin }, origin: &origin, unverified: skip})
		return err
	})
	return origin.Members, err
}
