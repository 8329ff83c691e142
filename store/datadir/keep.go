package datadir

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/nofollow"
	"github.com/holdfast-db/holdfast/store/disk"
)

// KeptSuffix ends the name of a file that KeepReplica has preserved.
const KeptSuffix = ".db"

// KeepReplica durably gives a replica's file, which is about to be replaced, a second name in its
// directory. The name must begin with AsidePrefix and end with KeptSuffix. Of the files that were kept
// earlier, only the first by name remains, so that a disk that keeps corrupting data neither fills up
// nor displaces the first loss.
//
// A hard link needs no space. If the file may still change, KeepReplica prefers a copy, as long as that
// leaves room for the replacement.
func KeepReplica(path, name string, mayChange bool) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	dir := filepath.Dir(path)
	earlier, _ := fs.Glob(os.DirFS(dir), AsidePrefix+"*"+KeptSuffix) // the pattern is valid
	for _, other := range earlier {
		if kept, err := os.Stat(filepath.Join(dir, other)); other == name || (err == nil && os.SameFile(info, kept)) {
			return atomicfile.Sync(dir)
		}
	}
	to := filepath.Join(dir, name)
	first, second := os.Link, copyIfRoom
	if mayChange {
		first, second = second, first
	}
	if err := first(path, to); err != nil {
		if again := second(path, to); again != nil {
			return errors.Join(err, again)
		}
	}
	if err := errors.Join(os.Chmod(to, FileMode), atomicfile.Sync(dir)); err != nil {
		return err
	}
	for _, other := range earlier[min(1, len(earlier)):] {
		_ = os.Remove(filepath.Join(dir, other)) // the next call tries again
	}
	return nil
}

// copyIfRoom copies a file, unless the disk would then have less than twice its size free.
func copyIfRoom(from, to string) error {
	if free, err := disk.Free(filepath.Dir(to)); err == nil && free/3 < uint64(disk.Allocated(from)) {
		return errors.New("the disk has too little room for a copy")
	}
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := nofollow.OpenFile(to+".part", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, FileMode)
	if err != nil {
		return err
	}
	defer func() { _, _ = out.Close(), os.Remove(out.Name()) }() // does nothing after the commit
	if _, err := io.Copy(out, in); err != nil {
		return err
	}
	return atomicfile.Commit(out, to)
}
