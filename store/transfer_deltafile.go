package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/nofollow"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/transfer"
)

// Writing a delta into the state file is the slowest part of receiving it, because its keys are
// spread over the whole file. A delta that fits into memory is therefore saved durably as a
// separate file, and published as a memtable like applied entries. The next flush, which is due at
// once, writes that memtable and removes the saved file. If OpenState finds a saved delta, it
// applies it again. Reads therefore never go back, although neither the state file nor the Raft log
// has those changes.

// saveDelta durably saves a delta in a file of its own. The delta starts after the receiver's
// current revision, passed as own, and results in the given state. The memtable l holds its
// changes.
func (s *State) saveDelta(ctx context.Context, own revisionMark, l *memtable, state transfer.State) (err error) {
	path := filepath.Join(s.cfg.Dir, datadir.IncomingDir, datadir.DeltaFile)
	f, err := nofollow.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, datadir.FileMode)
	if err != nil {
		return err
	}
	out := transfer.NewWriter(ctx, f)
	out.Header(&transfer.Header{Kind: command.CopyDelta, Format: schema.Format, Revision: own.rev, Lineage: own.lineage})
	var page []byte
	for n, i := uint64(0), 0; i < len(l.history); i++ {
		page = schema.AppendChange(page, l.history[i].At, l.history[i].Enc)
		n++
		if len(page) >= transfer.PageSize || i+1 == len(l.history) {
			_ = out.WriteHistory(page, n) // out keeps the error for end
			page, n = page[:0], 0
		}
	}
	err = out.End(state)
	if err == nil {
		err = f.Sync()
	}
	if err := cmp.Or(err, f.Close()); err != nil {
		return fmt.Errorf("save incremental state transfer: %w", err)
	}
	// Do not use atomicfile.Commit, because only a failure of the directory sync fails the store.
	if err := os.Rename(path, filepath.Join(s.cfg.Dir, datadir.DeltaFile)); err != nil {
		return err
	}
	if err := atomicfile.Sync(s.cfg.Dir); err != nil { // the next start may or may not find the file
		return s.failWith(fmt.Errorf("save incremental state transfer: %w", err))
	}
	return nil
}

// loadSavedDelta applies the delta that was saved before the last stop, which may not have reached
// the state file. It drops a delta that belongs to a state that has since been replaced. A corrupt
// delta is reported as command.ErrCorrupt, because reads would go back without it.
func (s *State) loadSavedDelta() error {
	f, err := os.Open(filepath.Join(s.cfg.Dir, datadir.DeltaFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	in := s.newTransferReader(context.Background(), f)
	h, err := in.Header()
	if err == nil {
		err = s.receiveDelta(in, &h)
	}
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF):
		err = command.ErrCorrupt.With("it is truncated")
	case errors.Is(err, command.ErrDiverged), errors.Is(err, command.ErrWrongCluster):
		s.log.Warn("discarding a saved incremental state transfer that does not match this replica", "error", err)
		err = nil
	}
	if err == nil && s.transfers.savedDelta.Load() == nil { // the state file has the changes, or never will
		err = os.Remove(f.Name())
	}
	if err != nil {
		s.dropIncoming()
		return fmt.Errorf("apply the incremental state transfer saved in %s: %w", datadir.DeltaFile, err)
	}
	s.started = max(s.started, s.appliedIndex())
	return nil
}

// dropSavedDelta removes the saved delta if it is covered by version seq, which must be durable in
// the state file. The caller must hold s.flushing.
func (s *State) dropSavedDelta(seq uint64) {
	if k := s.transfers.savedDelta.Load(); k == nil || seq < k.seq {
		return
	}
	s.transfers.savedDelta.Store(nil)
	if err := os.Remove(filepath.Join(s.cfg.Dir, datadir.DeltaFile)); err != nil {
		s.log.Warn("cannot remove an incremental state transfer that was already applied", "error", err) // the next start removes it
	}
}

// VerifySavedDelta verifies a saved delta and returns the Raft index of the state that it leads to.
func VerifySavedDelta(path string) (index uint64, err error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	in := transfer.NewReader(context.Background(), nil, f)
	h, err := in.Header()
	if err != nil {
		return 0, err
	}
	sp := spoolTo(io.Discard, revisionMark{h.Revision, h.Lineage})
	state, err := in.Body(sp)
	if err != nil {
		return 0, err
	}
	return state.Meta.RaftIndex, sp.complete(&state.Meta)
}
