package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/statecheck"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
	"github.com/holdfast-db/holdfast/store/internal/transfer"
)

// ReceiveTransfer receives and verifies a stream from WriteTransfer. When it returns, a delta has been
// applied durably, and readers have seen it take effect atomically. A full transfer is staged in
// the data directory as a complete, durable state file that replaces any earlier staged file. Views
// do not see that file until InstallTransfer.
//
// Only one transfer is received at a time. The context is checked only between frames, so a caller
// that cancels it must also close r. The process keeps the data of an interrupted stream, and
// TransferRequest then asks for the rest. With StateConfig.PresentFirst, that data also survives a restart.
//
// ReceiveTransfer returns these errors:
//
//   - io.ErrUnexpectedEOF if the stream ends early.
//   - command.ErrCorrupt if the stream does not match its checksums.
//   - command.ErrDiverged if a delta does not follow from this state. Nothing is changed.
//   - command.ErrNotRepaired if a repair lacks the corrupt data. Nothing is repaired.
//   - command.ErrDiskFull if the transfer does not fit on the disk.
func (s *State) ReceiveTransfer(ctx context.Context, r io.Reader) (command.CatchUp, error) {
	if s.readOnly {
		return command.CatchUp{}, errReadOnly
	}
	if !s.transfers.receiving.TryLock() {
		return command.CatchUp{}, errors.New("receive state transfer: another transfer is in progress")
	}
	defer s.transfers.receiving.Unlock()
	defer s.suspendBackfill()()
	began := time.Now()
	in := s.newTransferReader(ctx, r)
	stats, err := s.receiveCopy(in)
	s.transfers.ended.Store(new(time.Now()))
	if err == nil {
		s.transfers.noSpace.Store(nil)
		s.transfers.reduced.Store(nil)
	} else if disk.Full(err) {
		err = s.recordSpaceFailure(err, time.Since(began), in.Bytes)
	}
	if s.isClosed() {
		s.suspendIncoming() // Close skips this while a transfer is running
	}
	if err != nil {
		return command.CatchUp{}, fmt.Errorf("receive state transfer: %w", err)
	}
	return stats, nil
}

func (s *State) receiveCopy(in *transfer.Reader) (stats command.CatchUp, err error) {
	start := time.Now()
	h, err := in.Header()
	if err != nil {
		return stats, err
	}
	switch h.Kind {
	case command.CopyFull:
		err = s.receiveFull(in, &h)
	case command.CopyDelta:
		err = s.receiveDelta(in, &h)
	case command.CopyRange:
		err = s.receiveRange(in, &h)
	default:
		err = fmt.Errorf("this version does not support state transfers of kind %q", h.Kind)
	}
	if err != nil {
		return stats, err
	}
	return command.CatchUp{
		Kind: h.Kind, Records: in.Records, Bytes: in.Bytes, Seconds: time.Since(start).Seconds(),
	}, nil
}

// receiveFull starts or resumes building a state file from a full transfer.
func (s *State) receiveFull(in *transfer.Reader, h *transfer.Header) error {
	b, err := s.takePartial(h)
	if err != nil {
		return err
	}

	if !b.Next.Less(b.From.Received) {
		_ = os.Remove(heldPath(s.cfg.Dir)) // the resume file has overtaken it
	} else if held, err := os.Open(heldPath(s.cfg.Dir)); err == nil {
		defer held.Close()
		in.Held = transfer.NewHeldRecords(held)
	}
	if h.Own {
		own := s.ownState()
		in.Own = own.openRecords
		_, release := own.holdCompaction() // the new file keeps the same changes, so this at most doubles them
		defer release()
	}

	b.Start()
	state, err := s.receiveBody(in, h, b, h.Resumed)
	if m, ok := errors.AsType[*transfer.PageMismatch](err); ok && h.Own && s.reduceOffer(m) {
		err, in.StreamErr = errOfferReduced, errOfferReduced
	}
	err = cmp.Or(b.Drain(), err)
	if err == nil {
		err = b.Complete(state)
	}
	if err == nil {
		err = s.stage(b, &state.Meta)
	}

	switch {
	case err == nil:
		s.dropResumeFile()
		if h.Shared > 0 {
			s.addWear(2 * int64(state.Meta.DataBytes+state.Meta.Keys*statefile.ChangeOverhead)) // the state file and the resume file
			if err := s.keepPast(in.Ctx, h); err != nil {
				s.log.Warn("cannot keep the local history, so it will be downloaded again", "error", err)
			}
		}
		return nil
	case err == in.StreamErr:
		s.transfers.mu.Lock()
		s.transfers.partial = b
		s.transfers.mu.Unlock()
	default:
		if h.Own && errors.Is(err, command.ErrCorrupt) {
			s.transfers.reduced.Store(&transfer.Offer{}) // the next attempt depends on no local data
		}
		_ = b.Close()
		s.dropIncoming()
	}
	return err
}

// takePartial returns the builder of the interrupted transfer that h resumes. If h starts a new
// transfer, it drops the earlier incoming data that h does not reuse, and returns a new builder.
func (s *State) takePartial(h *transfer.Header) (*statefile.Builder, error) {
	s.transfers.mu.Lock()
	b := s.transfers.partial
	if h.Resumed {
		s.transfers.partial = nil
	}
	s.transfers.mu.Unlock()
	if h.Resumed {
		if b == nil || b.From.Revision != h.Revision || b.From.Lineage != h.Lineage {
			if b != nil {
				_ = b.Close()
			}
			s.dropIncoming()
			return nil, errors.New("the stream resumes a different state transfer")
		}
		b.Resumed = true
		b.AddSource(&h.Compaction)
		return b, nil
	}
	if b != nil && !h.Received.IsZero() {
		return s.startOver(b, h)
	}
	s.dropIncoming()
	subdir := filepath.Join(s.cfg.Dir, datadir.IncomingDir)
	if err := os.Mkdir(subdir, 0o700); err != nil {
		return nil, err
	}
	return s.newIncomingBuilder(h)
}

func (s *State) newIncomingBuilder(h *transfer.Header) (*statefile.Builder, error) {
	return statefile.NewBuilder(filepath.Join(s.cfg.Dir, datadir.IncomingDir, datadir.StateFile+".part"), h, s.cfg.MaxData)
}

// stage closes a complete file and durably makes it the staged state file.
func (s *State) stage(b *statefile.Builder, m *schema.Meta) error {
	if err := b.Close(); err != nil {
		return err
	}
	subdir := filepath.Join(s.cfg.Dir, datadir.IncomingDir)
	if err := pages.RenameFile(b.Path, filepath.Join(subdir, datadir.StateFile)); err != nil {
		return err
	}
	if err := atomicfile.Sync(subdir); err != nil {
		return err
	}
	// The sender has confirmed only the anchor, and a recovery may have replaced the history after it.
	if b.Resumed || b.DerivesPointers() {
		if err := statecheck.Verify(subdir); err != nil {
			return err
		}
	}
	s.transfers.mu.Lock()
	defer s.transfers.mu.Unlock()
	s.transfers.staged = m
	return nil
}

// dropIncoming drops all interrupted and staged transfers. No other goroutine may be receiving a
// transfer during the call.
func (s *State) dropIncoming() {
	s.dropResumeFile()
	s.transfers.resumable.Store(false)
	s.suspendIncoming()
}

// suspendIncoming is like dropIncoming, but keeps the resume file for the next start.
func (s *State) suspendIncoming() {
	s.transfers.mu.Lock()
	defer s.transfers.mu.Unlock()
	if b := s.transfers.partial; b != nil {
		_ = b.Close()
	}
	if sp := s.transfers.spool; sp != nil {
		sp.close()
	}
	s.transfers.partial, s.transfers.spool, s.transfers.staged = nil, nil, nil
	if _, err := datadir.ClearIncoming(s.cfg.Dir); err != nil {
		s.log.Warn("cannot remove an unfinished state transfer", "error", err) // OpenState removes it too
	}
}

// A sender holds compaction during a transfer and for transferLease after an interruption. A node
// that kept requesting a transfer that does not fit on its disk would therefore fill the disks of
// its peers. Such a node pauses for noSpacePauseFactor times the duration of the failed attempt,
// and then asks the sender not to keep a lease.
const (
	noSpacePauseFactor = 10
	maxNoSpacePause    = time.Hour
	// A learner downloads over the WAN, so its pause also grows with the bytes that it has wasted.
	noSpacePausePerMiB = 5 * time.Minute
	// The pause ends early once free space has grown by an eighth plus minSpaceGain bytes.
	minSpaceGain = 1 << 20
)

// spaceFailure records a transfer that did not fit on the disk.
type spaceFailure struct {
	err   error
	free  uint64 // free bytes after the transfer was removed
	until time.Time
}

// recordSpaceFailure starts the pause after a transfer that ran out of space, and returns the error
// to report.
func (s *State) recordSpaceFailure(cause error, took time.Duration, received uint64) error {
	pause := max(noSpacePauseFactor*took, spaceRetry)
	if s.cfg.PresentFirst {
		pause = max(pause, time.Duration(received>>20)*noSpacePausePerMiB)
	}
	u := &spaceFailure{free: s.freeSpace(), until: time.Now().Add(min(pause, maxNoSpacePause))}
	u.err = command.ErrDiskFull.With("the state transfer does not fit into %d MiB; free some space, or enlarge the disk: %v", u.free>>20, cause)
	if s.transfers.noSpace.Swap(u) == nil {
		s.log.Error("this node cannot catch up", "error", u.err)
	}
	return u.err
}

// RoomForTransfer returns command.ErrDiskFull while the caller should not request a state transfer,
// because the last one did not fit and the disk has not gained space since.
func (s *State) RoomForTransfer() error {
	u := s.transfers.noSpace.Load()
	if u == nil || time.Now().After(u.until) || s.freeSpace() > u.free+u.free/8+minSpaceGain {
		return nil
	}
	return u.err
}

// freeSpace returns the free bytes on the state's disk, or 0 if they are unknown.
func (s *State) freeSpace() uint64 {
	if s.cfg.Disk != nil {
		return s.cfg.Disk.Free()
	}
	free, _ := disk.Free(s.cfg.Dir)
	return free
}
