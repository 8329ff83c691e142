package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"path/filepath"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/disk"
)

// A state that was copied without its past (present.go) serves the present while the
// past comes: a builder makes a new file of it, beside the one in use, as a rewrite
// does. History up to the floor is another state's, all else this one's own. So what is
// applied and read meanwhile waits for nothing, and a crash leaves one file or the other.

// opener opens the stream with which another state's WriteCopy answers a request.
type opener func(ctx context.Context, request []byte) (io.ReadCloser, error)

// Backfilled reports whether the file has all of history that is kept.
func (s *State) Backfilled() bool { return s.current.Load().file.local().Floor == 0 }

// HistoryFrom is the revision from which on all of history is here, and 0 when that is
// all that is kept.
func (s *State) HistoryFrom() uint64 {
	snap := s.current.Load()
	if floor := snap.file.local().Floor; floor > snap.meta.Oldest {
		return floor
	}
	return 0
}

// Backfill fetches the history that this state lacks. open opens the stream with which
// another one's WriteCopy answers a request; what has come of one that breaks off is kept
// by this process, and the next call asks for the rest. When it returns without an error,
// Backfilled.
//
// Errors: those of open and of the stream; command.ErrNotReady when the other state does
// not know the past of this one; command.ErrDiverged when what came leads elsewhere;
// command.ErrDiskFull.
func (s *State) Backfill(ctx context.Context, open func(ctx context.Context, request []byte) (io.ReadCloser, error)) error {
	if !s.copies.rewriting.TryLock() {
		return errors.New("backfill: the state file is being rewritten")
	}
	defer s.copies.rewriting.Unlock()
	err := s.backfill(ctx, open)
	if err != nil {
		err = fmt.Errorf("backfill: %w", err)
	}
	if err == nil || s.isClosed() || s.Backfilled() || s.cfg.Disk.CheckSpace() != nil {
		s.dropPast()
	}
	return err
}

func (s *State) backfill(ctx context.Context, open opener) error {
	began, file := time.Now(), s.current.Load().file
	floor := file.local().Floor
	switch {
	case floor == 0:
		return nil
	case floor <= s.OldestRevision():
		s.dropPast()
		if err := s.Flush(ctx); err != nil {
			return err
		}
		return s.clearFloor()
	}
	lineage, err := s.LineageAt(floor)
	if err != nil {
		return err
	}
	b, err := s.fetchPast(ctx, revisionMark{floor, digest(lineage)}, open)
	if err != nil {
		return err
	}
	s.copies.past = b // until it is needed
	if err := s.awaitCompaction(ctx, b.dropped); err != nil {
		return err
	}
	own, release := s.holdCompaction()
	defer release()
	old, m := s.filed()
	switch {
	case old != file:
		return errReplaced
	case own.Target > floor:
		return s.clearFloor() // this file has dropped records that followed the past
	}
	if err := s.roomFor(s.fileBytes.Load()); err != nil {
		return err
	}
	s.copies.past = nil
	b.from.Revision, b.from.Lineage = m.Revision, m.Lineage
	b.pace = pace{stop: ctx.Done(), rate: rewriteRate, began: time.Now(), alone: s.holds.isOverdue}
	if err := s.rebuild(ctx, old, b, position{rev: floor + 1}); err != nil {
		return err
	}
	s.log.Info("all of history is here", "up-to", floor, "took", time.Since(began))
	return nil
}

// fetchPast builds the beginning of a file from another state's history up to the floor,
// or goes on with it.
func (s *State) fetchPast(ctx context.Context, floor revisionMark, open opener) (*builder, error) {
	if b := s.copies.past; b != nil && (revisionMark{b.from.Revision, b.from.Lineage}) != floor {
		s.dropPast() // another copy has taken the place of the state
	}
	in, h, err := s.askPast(ctx, floor, s.copies.past, open)
	if s.copies.past != nil && errors.Is(err, command.ErrNotReady) {
		// The other state may have dropped what had not come yet.
		if in, h, err = s.askPast(ctx, floor, nil, open); err == nil {
			s.dropPast()
		}
	}
	if err != nil {
		return nil, err
	}
	defer in.stream.Close()
	b := s.copies.past
	if b != nil {
		b.joinedBy(&h.Compaction)
	} else if b, err = s.newPast(h); err != nil {
		return nil, err
	}
	s.copies.past = nil
	b.start()
	_, err = in.body(pastTaker{b, s})
	if derr := b.drain(); derr != nil {
		err = derr
	}
	switch {
	case err == nil, errors.Is(err, errPastEnds):
		if (revisionMark{b.next.rev, digest(b.lineage)}) == floor {
			return b, nil
		}
		err = command.ErrDiverged.With("the history that came does not lead to revision %d as it is here", floor.rev)
	case err == in.broken, errors.Is(err, command.ErrDiskFull):
		s.copies.past = b
		return nil, err
	}
	b.discard()
	return nil, err
}

// pastReader reads the answer to askPast.
type pastReader struct {
	*copyReader
	stream io.Closer
}

// askPast asks for the history up to the floor, or for what has not come of it yet. It is
// what a full copy that broke off would ask for: also a build that knows of no backfill
// answers that, and goes on with what is here already. Errors: command.ErrNotReady when
// the other state cannot begin there.
func (s *State) askPast(ctx context.Context, floor revisionMark, come *builder, open opener) (*pastReader, *copyHeader, error) {
	// Where nothing has come yet, nobody can have dropped too much of the rest.
	rest := &copyResume{Anchor: floor.rev, Lineage: floor.lineage, Reach: floor.rev, Compaction: local{NextRev: math.MaxUint64}}
	if come != nil {
		rest = come.resume()
	}
	rest.Past = true
	r, err := open(ctx, mustJSON(copyRequest{
		Format: stateFormat, Cluster: s.current.Load().meta.Cluster.ID, Revision: floor.rev, Lineage: floor.lineage, Resume: rest,
	}))
	if err != nil {
		return nil, nil, err
	}
	in := &pastReader{s.newCopyReader(ctx, r), r}
	h, err := in.header()
	if err == nil && (h.Kind != command.CopyFull || !h.Resumed || (revisionMark{h.Revision, h.Lineage}) != floor) {
		err = command.ErrNotReady.With("the other node does not know the past of revision %d", floor.rev)
	}
	if err != nil {
		_ = r.Close()
		return nil, nil, err
	}
	return in, &h, nil
}

func (s *State) newPast(h *copyHeader) (*builder, error) {
	path := filepath.Join(s.cfg.Dir, rewriteName)
	if err := removeState(path); err != nil {
		return nil, err
	}
	b, err := newBuilder(path, h, s.cfg.MaxData)
	if err == nil {
		b.unit = rewriteUnit
	}
	return b, err
}

// dropPast gives up what has come of a backfill. Needs rewriting.
func (s *State) dropPast() {
	if b := s.copies.past; b != nil {
		b.discard()
		s.copies.past = nil
	}
}

// pastTaker takes history up to the floor only, and leaves the disk room for the log.
type pastTaker struct {
	*builder
	s *State
}

// errPastEnds ends a stream that goes on with what is here already.
var errPastEnds = errors.New("the past is complete")

func (p pastTaker) pointers([]byte) error { return errPastEnds }

func (p pastTaker) history(page []byte) error {
	if first := positionFrom(page[:min(len(page), positionSize)]); first.rev > p.from.Revision {
		return errPastEnds
	}
	if err := p.s.roomFor(0); err != nil {
		return err
	}
	return p.builder.history(page)
}

// roomFor returns command.ErrDiskFull unless the disk has room for so many bytes beside
// what is to stay free.
func (s *State) roomFor(bytes int64) error {
	room, err := disk.Free(s.cfg.Dir)
	if err == nil && int64(room) < bytes+2*int64(s.cfg.Disk.Reserve()) {
		err = command.ErrDiskFull.With("there is no room for the past")
	}
	return err
}

// awaitCompaction waits until the file's compaction point is at a revision: the other
// state had dropped records for it. It does not wait on a full disk, which the past may have filled.
func (s *State) awaitCompaction(ctx context.Context, to uint64) error {
	for {
		if err := cmp.Or(s.usable(), s.cfg.Disk.CheckSpace()); err != nil {
			return err
		}
		progress := s.progress.Wait()
		if s.durable.Load().meta.Oldest >= to {
			return nil
		}
		if snap := s.current.Load(); snap.meta.Oldest >= to {
			s.wantDurable(snap.seq)
		}
		select {
		case <-progress:
		case <-time.After(spaceRetry):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// clearFloor makes the file a whole one, which it is once the compaction point has
// passed its floor.
func (s *State) clearFloor() error {
	s.flushing.Lock()
	defer s.flushing.Unlock()
	if err := s.usable(); err != nil {
		return err
	}
	file := s.current.Load().file
	if file.local().Floor > s.compactTarget() {
		return errReplaced
	}
	if err := s.cfg.Disk.CheckSpace(); err != nil {
		return err // Backfill is called again
	}
	return file.update(func(tx *writeTx, l *local) error {
		l.Floor = 0
		if err := putLocal(tx.Tx, *l); err != nil {
			return err
		}
		m, err := readMeta(tx.Bucket(bucketMeta))
		if err != nil {
			return err
		}
		return putMeta(tx.Tx, m, nil, false)
	})
}
