package journal

import (
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"io"
	"sync"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// storeBaseSnapshot stores a new base, whose contents are the snapshot that the callback write produces. The
// callback must also set the timeline and revisions in f, which determine the file's name. The
// snapshot is parsed while it is being spooled, so a base that could not be restored is never
// stored.
func storeBaseSnapshot(ctx context.Context, to Store, tmp disk.Scratch, r Recipients, write func(f *File, w io.Writer) error) (File, error) {
	f := File{Kind: kindBase, Encrypted: len(r) > 0}
	spool, err := tmp.Create()
	if err != nil {
		return f, err
	}
	defer spool.Close()
	sum := sha256.New()
	out, err := r.encrypt(io.MultiWriter(spool, sum))
	if err != nil {
		return f, err
	}
	snapshotFile, w := io.Pipe()
	var writing sync.WaitGroup
	writing.Go(func() {
		buffered := bufio.NewWriterSize(w, 64<<10)
		_ = w.CloseWithError(cmp.Or(write(&f, buffered), buffered.Flush()))
	})
	_, err = snapfile.Replay(io.TeeReader(snapshotFile, out), func(*command.Change) error { return nil })
	_ = snapshotFile.Close()
	writing.Wait()
	if err = cmp.Or(err, out.Close()); err != nil {
		return f, err
	}
	f.name(sum)
	f.Size = spool.Reader().Size()
	return f, to.Put(ctx, f.Name, spool.Reader())
}

// replayBase calls fn for each record of a base.
func (f *File) replayBase(ctx context.Context, from Store, ids Identities, fn func(*command.Change) error) (info snapfile.Info, err error) {
	err = f.read(ctx, from, func(r io.Reader) (err error) {
		if f.Encrypted {
			if r, err = ids.decrypt(r); err != nil {
				return err
			}
		}
		if info, err = snapfile.Replay(r, fn); err == nil && info.Revision != f.To.Revision {
			err = f.corruptError("it is a snapshot of revision %d, which does not match its name", info.Revision)
		}
		return err
	})
	return info, err
}
