package store

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/nofollow"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
	"github.com/holdfast-db/holdfast/store/internal/transfer"
)

// A learner's state transfer may take longer than its host stays up. The learner therefore appends the
// headers and pages that it receives to a resume file. After a restart, it verifies and stores those
// pages again, up to the first torn one, and then resumes as it does after a broken link. The transfer
// does not depend on the file, which is removed on any error and before space runs out.

// resumeSyncPeriod is the least time between two syncs of the resume file during a stream.
const resumeSyncPeriod = time.Second

func resumePath(dir string) string {
	return filepath.Join(dir, datadir.IncomingDir, datadir.ResumeFile)
}

// resumeWriter is a transfer.Sink that appends each page to the resume file before it passes the page on.
type resumeWriter struct {
	transfer.Sink
	s      *State
	file   *os.File
	out    *transfer.Writer
	synced time.Time
}

// receiveBody is like in.body, but also appends the stream to the resume file. resumed is set if the
// sink has pages of an earlier stream.
func (s *State) receiveBody(in *transfer.Reader, h *transfer.Header, to transfer.Sink, resumed bool) (*transfer.State, error) {
	if !s.cfg.PresentFirst || (resumed && s.transfers.resumeStale) {
		return in.Body(to)
	}
	path, flags := resumePath(s.cfg.Dir), os.O_WRONLY|os.O_APPEND
	if !resumed {
		flags |= os.O_CREATE | os.O_TRUNC
	}
	file, err := nofollow.OpenFile(path, flags, datadir.FileMode)
	if err != nil {
		s.dropResumeFile() // it would have a gap
		return in.Body(to)
	}
	w := &resumeWriter{Sink: to, s: s, file: file, out: transfer.NewWriter(context.Background(), file), synced: time.Now()}
	defer file.Close()
	if resumed {
		w.out.JSON(transfer.FrameHeader, h)
	} else {
		w.out.Header(h)
		w.flush(!h.Received.IsZero()) // the held file is of no use without this header
	}
	state, err := in.Body(w)
	if err != nil {
		w.flush(true)
	}
	return state, err
}

func (w *resumeWriter) History(page []byte) error {
	w.add(transfer.FrameHistory, page)
	return w.Sink.History(page)
}

func (w *resumeWriter) Pointers(page []byte) error {
	w.add(transfer.FramePointers, page)
	return w.Sink.Pointers(page)
}

func (w *resumeWriter) add(kind byte, page []byte) {
	if w.out.Err == nil {
		w.out.Err = w.checkRoom(page)
	}
	_ = w.out.Frame(kind, page) // out keeps the error for flush
	w.flush(time.Since(w.synced) >= resumeSyncPeriod)
}

// checkRoom returns an error if appending the page could take space that the transfer itself needs.
func (w *resumeWriter) checkRoom(page []byte) error {
	info, err := w.file.Stat()
	if err != nil {
		return err
	}
	room := datadir.ResumeRoom(info.Size()) + 2*uint64(len(page))
	if d := w.s.cfg.Disk; d != nil {
		room += d.Reserve()
	}
	if w.s.freeSpace() < room {
		return errors.New("the disk has no room above its reserve for a second copy of the received data; free some space")
	}
	return nil
}

// flush writes the buffered frames, and removes the file after any error.
func (w *resumeWriter) flush(sync bool) {
	if w.out.Flush() == nil && sync {
		w.out.Err = cmp.Or(w.file.Sync(), atomicfile.Sync(filepath.Dir(w.file.Name())), atomicfile.Sync(w.s.cfg.Dir))
		w.synced = time.Now()
	}
	if w.out.Err != nil && !errors.Is(w.file.Close(), os.ErrClosed) {
		w.s.dropResumeFile()
		w.s.log.Warn("this state transfer will start over after a restart, or after an outage that is longer than the history", "because", w.out.Err)
	}
}

// dropResumeFile removes the resume file and the held file. If the former remains, it is not appended to again.
func (s *State) dropResumeFile() {
	_ = os.Remove(heldPath(s.cfg.Dir))
	err := os.Remove(resumePath(s.cfg.Dir))
	s.transfers.resumeStale = err != nil && !errors.Is(err, os.ErrNotExist)
}

// resumableKind returns the kind of the transfer in the resume file of dir, or "" if there is none.
func resumableKind(dir string) string { return resumableHeader(dir).Kind }

// resumableHeader returns the first header in the resume file of dir, or the zero value.
func resumableHeader(dir string) transfer.Header {
	f, err := os.Open(resumePath(dir))
	if err != nil {
		return transfer.Header{}
	}
	defer f.Close()
	h, _ := transfer.NewReader(context.Background(), nil, f).Header()
	return h
}

// loadResumeFile restores the transfer that a restart has interrupted. OpenState leaves this to the
// first request for a transfer, so that it does not delay reads.
func (s *State) loadResumeFile() {
	if !s.transfers.resumable.Load() || !s.transfers.receiving.TryLock() {
		return
	}
	defer s.transfers.receiving.Unlock()
	if s.isClosed() || !s.transfers.resumable.Swap(false) {
		return
	}
	err := s.replayResumeFile()
	if s.isClosed() {
		s.suspendIncoming()
	} else if err != nil {
		s.log.Info("cannot resume the state transfer from before the restart", "because", err)
		s.dropIncoming()
	}
}

// replayResumeFile sets transfers.partial or transfers.spool, which the caller must drop after an error.
func (s *State) replayResumeFile() error {
	f, err := nofollow.OpenFile(resumePath(s.cfg.Dir), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	in := s.newTransferReader(context.Background(), f)
	h, err := in.Header()
	if err != nil {
		return err
	}
	var b *statefile.Builder
	var sp *spool
	switch {
	case h.Kind == command.CopyFull:
		if b, err = s.newIncomingBuilder(&h); err == nil {
			b.Start()
			err = transfer.ReplayFrames(f, in, b, func(h *transfer.Header) error { b.AddSource(&h.Compaction); return nil })
			err = cmp.Or(err, b.Drain())
		}
	case h.Revision > s.Revision():
		err = errors.New("it starts after this replica's revision")
	default:
		if sp, err = s.newIncomingSpool(revisionMark{h.Revision, h.Lineage}); err == nil {
			err = transfer.ReplayFrames(f, in, sp, func(*transfer.Header) error { return sp.rewind() })
			err = cmp.Or(err, sp.rewind())
		}
	}
	s.transfers.mu.Lock()
	defer s.transfers.mu.Unlock()
	s.transfers.partial, s.transfers.spool = b, sp
	return err
}
