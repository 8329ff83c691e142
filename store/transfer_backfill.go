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
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
	"github.com/holdfast-db/holdfast/store/internal/transfer"
)

// A replica that received the current state first (see transfer_current.go) serves requests while
// it fetches the older history. As in a rewrite, a builder creates a new state file beside the one
// in use. The history up to the floor comes from a peer, and everything else comes from the local
// file. Reads and writes therefore never wait for a backfill, and a crash leaves either the old
// file or the new one.

// opener sends a request to a peer's WriteTransfer and returns the response stream.
type opener func(ctx context.Context, request []byte) (io.ReadCloser, error)

// Backfilled reports whether the state file has all the history that the cluster retains.
func (s *State) Backfilled() bool { return s.current.Load().file.Local().Floor == 0 }

// HistoryFrom returns the first revision of the complete local history. It returns 0 if no retained
// history is missing.
func (s *State) HistoryFrom() uint64 {
	ver := s.current.Load()
	if floor := ver.file.Local().Floor; floor > ver.meta.Oldest {
		return floor
	}
	return 0
}

// Backfill fetches the history that this state lacks. The function open must send the request to a
// peer's WriteTransfer and return the response stream. If the stream is interrupted, the process keeps
// the data received so far and the next call requests the rest. Backfilled is true after a
// successful call. The stream must end with the context of open, which an incoming transfer cancels.
//
// Backfill passes on errors from open and the stream. It returns command.ErrNotReady if the peer
// does not have this state's history, command.ErrDiverged if the received history does not lead to
// this state, and command.ErrDiskFull if there is no space.
func (s *State) Backfill(ctx context.Context, open func(ctx context.Context, request []byte) (io.ReadCloser, error)) error {
	if !s.transfers.rewriting.TryLock() {
		return errors.New("backfill: the state file is being rewritten")
	}
	defer s.transfers.rewriting.Unlock()
	waiting, stop := context.WithCancel(ctx)
	defer stop()
	if !s.admitBackfill(stop) {
		return errors.New("backfill: waiting for a state transfer")
	}
	err := s.backfill(ctx, waiting, open)
	if err != nil {
		err = fmt.Errorf("backfill: %w", err)
	}
	if err == nil || s.isClosed() || s.Backfilled() || s.cfg.Disk.CheckSpace() != nil {
		s.dropPast()
	}
	return err
}

// admitBackfill reports whether no transfer is being received or staged. The next transfer calls stop.
func (s *State) admitBackfill(stop context.CancelFunc) bool {
	s.transfers.mu.Lock()
	defer s.transfers.mu.Unlock()
	s.transfers.stopPast = stop
	return !s.transfers.arriving && s.transfers.staged == nil
}

// suspendBackfill makes Backfill leave the link and its partial file to a transfer.
func (s *State) suspendBackfill() (resume func()) {
	s.transfers.mu.Lock()
	defer s.transfers.mu.Unlock()
	s.transfers.arriving = true
	if s.transfers.stopPast != nil {
		s.transfers.stopPast()
	}
	return func() {
		s.transfers.mu.Lock()
		defer s.transfers.mu.Unlock()
		s.transfers.arriving = false
	}
}

// backfill uses the context waiting for the steps that depend on a peer. Canceling it loses no progress.
func (s *State) backfill(ctx, waiting context.Context, open opener) error {
	began, file := time.Now(), s.current.Load().file
	floor := file.Local().Floor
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
	b, err := s.fetchPast(ctx, revisionMark{floor, schema.Digest(lineage)}, func(_ context.Context, request []byte) (io.ReadCloser, error) {
		return open(waiting, request)
	})
	if err != nil {
		return err
	}
	s.transfers.past = b // keep it for the next call if a step below fails
	if err := s.awaitCompaction(waiting, b.Dropped); err != nil {
		return err
	}

	own, release := s.holdCompaction()
	defer release()
	old, m := s.durableFile()
	switch {
	case old != file:
		return errReplaced
	case own.Target > floor:
		return s.clearFloor() // compaction has passed the floor meanwhile
	}
	if err := s.checkRoom(s.fileBytes.Load()); err != nil {
		return err
	}

	s.transfers.past = nil
	b.From.Revision, b.From.Lineage = m.Revision, m.Lineage
	b.Limiter = statefile.RateLimiter{Ctx: ctx, Rate: rewriteRate, Began: time.Now(), Unlimited: s.holds.isOverdue}
	if err := s.rebuild(ctx, old, b, schema.Position{Rev: floor + 1}); err != nil {
		return err
	}

	if b.From.Shared > 0 {
		s.addWear(s.fileBytes.Load()) // once, however many transfers have extended this backfill
	}
	s.log.Info("finished fetching older history", "up-to", floor, "took", time.Since(began))
	return nil
}

// fetchPast fetches the missing older history from a peer into a new state file, or resumes an
// interrupted fetch. floor is the revision at which the local history becomes complete, and at
// which the fetch ends.
func (s *State) fetchPast(ctx context.Context, floor revisionMark, open opener) (*statefile.Builder, error) {
	if b := s.transfers.past; b != nil && (revisionMark{b.From.Revision, b.From.Lineage}) != floor {
		s.dropPast() // a full transfer has replaced the state
	}
	in, h, err := s.requestEarlierHistory(ctx, floor, s.transfers.past, open)
	if s.transfers.past != nil && errors.Is(err, command.ErrNotReady) {
		// The peer may have compacted the part that is still missing, so start again.
		if in, h, err = s.requestEarlierHistory(ctx, floor, nil, open); err == nil {
			s.dropPast()
		}
	}
	if err != nil {
		return nil, err
	}
	defer in.stream.Close()
	b := s.transfers.past
	if b != nil {
		b.AddSource(&h.Compaction)
	} else if b, err = s.newPastBuilder(h); err != nil {
		return nil, err
	}
	s.transfers.past = nil
	b.Start()
	_, err = in.Body(pastSink{b, s})
	err = cmp.Or(b.Drain(), err)
	switch {
	case err == nil, errors.Is(err, errPastComplete):
		if (revisionMark{b.Next.Rev, schema.Digest(b.Lineage)}) == floor {
			return b, nil
		}
		err = command.ErrDiverged.With("the received history does not match this node's revision %d", floor.rev)
	case err == in.StreamErr, errors.Is(err, command.ErrDiskFull):
		s.transfers.past = b
		return nil, err
	}
	b.Discard()
	return nil, err
}

// pastReader reads the response to requestEarlierHistory.
type pastReader struct {
	*transfer.Reader
	stream io.Closer
}

// requestEarlierHistory asks a peer for the history up to the floor, where the local history begins. If an
// earlier attempt left a partial file, it asks only for the rest. The request looks like the
// resumption of an interrupted full transfer. Releases without backfill therefore serve it too,
// although they go on to send data that this state already has. requestEarlierHistory returns
// command.ErrNotReady if the peer cannot start at the requested position.
func (s *State) requestEarlierHistory(ctx context.Context, floor revisionMark, partial *statefile.Builder, open opener) (*pastReader, *transfer.Header, error) {
	// Nothing has been received yet, so the peer's compaction progress cannot conflict with earlier
	// data.
	rest := &transfer.Resume{Anchor: floor.rev, Lineage: floor.lineage, Reach: floor.rev, Compaction: schema.Local{NextRev: math.MaxUint64}}
	if partial != nil {
		rest = partial.Resume()
	}
	rest.Past = true
	r, err := open(ctx, bytesutil.MustJSON(transfer.Request{
		Format: schema.Format, Cluster: s.current.Load().meta.Cluster.ID, Revision: floor.rev, Lineage: floor.lineage, Resume: rest,
	}))
	if err != nil {
		return nil, nil, err
	}
	in := &pastReader{s.newTransferReader(ctx, r), r}
	h, err := in.Header()
	if err == nil && (h.Kind != command.CopyFull || !h.Resumed || (revisionMark{h.Revision, h.Lineage}) != floor) {
		err = command.ErrNotReady.With("the other node does not have the history before revision %d", floor.rev)
	}
	if err != nil {
		_ = r.Close()
		return nil, nil, err
	}
	return in, &h, nil
}

func (s *State) newPastBuilder(h *transfer.Header) (*statefile.Builder, error) {
	path := filepath.Join(s.cfg.Dir, datadir.RewriteFile)
	if err := pages.RemoveFile(path); err != nil {
		return nil, err
	}
	b, err := statefile.NewBuilder(path, h, s.cfg.MaxData)
	if err == nil {
		b.Unit = rewriteUnit
	}
	return b, err
}

// dropPast discards a partial backfill. The caller must hold transfers.rewriting.
func (s *State) dropPast() {
	if b := s.transfers.past; b != nil {
		b.Discard()
		s.transfers.past = nil
	}
}

// pastSink is the transfer.Sink of a backfill. It accepts only the history that this state lacks, and
// leaves disk space for the Raft log.
type pastSink struct {
	*statefile.Builder
	s *State
}

// errPastComplete stops a backfill stream once all the missing history has arrived. Any further
// data in the stream is data that this state already has.
var errPastComplete = errors.New("the past is complete")

func (p pastSink) Pointers([]byte) error { return errPastComplete }

func (p pastSink) History(page []byte) error {
	if first := schema.PositionFromBound(page[:min(len(page), schema.PositionSize)]); first.Rev > p.From.Revision {
		return errPastComplete
	}
	if err := p.s.checkRoom(0); err != nil {
		return err
	}
	return p.Builder.History(page)
}

// checkRoom returns command.ErrDiskFull unless the disk can take the given number of bytes and
// still keep twice its reserve free.
func (s *State) checkRoom(bytes int64) error {
	room, err := disk.Free(s.cfg.Dir)
	if err == nil && int64(room) < bytes+2*int64(s.cfg.Disk.Reserve()) {
		err = command.ErrDiskFull.With("there is not enough disk space for older history")
	}
	return err
}

// awaitCompaction waits until the state file's compaction point has reached the given revision, for
// which the peer had already dropped records. It returns an error instead of waiting if the disk is
// full, because the backfill itself may have filled the disk.
func (s *State) awaitCompaction(ctx context.Context, to uint64) error {
	for {
		if err := cmp.Or(s.usable(), s.cfg.Disk.CheckSpace()); err != nil {
			return err
		}
		progress := s.progress.Wait()
		if s.durable.Load().meta.Oldest >= to {
			return nil
		}
		if ver := s.current.Load(); ver.meta.Oldest >= to {
			s.wantDurable(ver.seq)
		}
		select {
		case <-progress:
		case <-time.After(spaceRetry):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// clearFloor records that the file needs no backfill any more. It is called once the compaction
// point has passed Local.Floor, so that the missing history is no longer retained anyway.
func (s *State) clearFloor() error {
	s.flushing.Lock()
	defer s.flushing.Unlock()
	if err := s.usable(); err != nil {
		return err
	}
	file := s.current.Load().file
	if file.Local().Floor > s.compactTarget() {
		return errReplaced
	}
	if err := s.cfg.Disk.CheckSpace(); err != nil {
		return err // the caller retries Backfill
	}
	return file.ClearFloor()
}
