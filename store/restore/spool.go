package restore

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"os"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/pipe"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// spooledSnapshot is a verified snapshot file that is held in a temporary file.
type spooledSnapshot struct {
	file   *os.File // positioned at the start
	sum    [sha256.Size]byte
	info   snapfile.Info
	meta   raft.SnapshotMeta
	totals restoredTotals
}

// spoolUpload copies a snapshot file from r to a temporary file, verifies it, and then calls use. The
// temporary file is deleted when it returns.
//
// It returns command.ErrSnapshotFile or command.ErrDiskFull, and passes on errors from r, use and the
// context unchanged.
func spoolUpload(ctx context.Context, s State, r io.Reader, use func(*spooledSnapshot) error) error {
	scratch, err := s.Scratch()
	if err != nil {
		return err
	}
	subdir, room := scratch.Dir, scratch.Room // leaves room for a merged second file
	spool, err := disk.CreateUnlinked(subdir)
	if err != nil {
		return err
	}
	defer spool.Close()
	a, sum, limited := &spooledSnapshot{file: spool}, sha256.New(), &io.LimitedReader{R: pipe.WithContext(ctx, r), N: room + 1}
	a.info, a.meta, err = snapfile.CheckEach(io.TeeReader(limited, io.MultiWriter(spool, sum)), subdir, a.totals.add)
	switch {
	case limited.N == 0:
		return command.ErrDiskFull.With("this node does not have enough disk space for the snapshot file: %d MiB are available", room>>20)
	case errors.Is(err, command.ErrSnapshotFile):
		_, _ = io.Copy(io.Discard, limited) // most clients read the response only after sending
		return err
	case err != nil:
		return err
	}
	if _, err := spool.Seek(0, io.SeekStart); err != nil {
		return err
	}
	sum.Sum(a.sum[:0])
	return use(a)
}
