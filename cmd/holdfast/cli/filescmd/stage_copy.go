package filescmd

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/feature/delivery/keydir"
	"github.com/holdfast-db/holdfast/feature/delivery/localstate"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
)

// copyTree makes the named entry of to a copy of the one in from, if that exists, and writes only what differs from
// an earlier copy. It omits special files, and those that a hook could not read either.
func copyTree(from, to, name string) error {
	kept := map[string]bool{}
	err := filepath.WalkDir(filepath.Join(from, name), func(path string, e fs.DirEntry, err error) error {
		copied := filepath.Join(to, strings.TrimPrefix(path, from))
		switch {
		case err != nil:
		case e.IsDir() && (e.Name() == ".git" || strings.HasPrefix(e.Name(), localstate.Prefix)):
			return fs.SkipDir
		case e.IsDir():
			err = copyDirectory(copied)
		case e.Type() == fs.ModeSymlink:
			err = copyLink(path, copied, from, to)
		case e.Type().IsRegular():
			err = copyFile(path, copied)
		default:
			return nil
		}
		kept[copied] = kept[copied] || err == nil
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.ENOTDIR) {
			return nil
		}
		return err
	})
	if err != nil {
		return err
	}
	return filepath.WalkDir(filepath.Join(to, name), func(path string, e fs.DirEntry, err error) error {
		if kept[path] {
			return err
		} else if e == nil {
			return nil
		}
		if err := os.RemoveAll(path); err != nil || !e.IsDir() {
			return err
		}
		return fs.SkipDir
	})
}

func copyDirectory(to string) error {
	if info, err := os.Lstat(to); err == nil && info.IsDir() {
		return nil
	}
	return cmp.Or(os.RemoveAll(to), os.Mkdir(to, 0o700))
}

// copyLink copies a link in the tree from. It leads to the same place, or to that place's copy in the tree to.
func copyLink(path, copied, from, to string) error {
	target, err := os.Readlink(path)
	if err != nil {
		return err
	}
	if !filepath.IsAbs(target) {
		target = filepath.Join(filepath.Dir(path), target)
	}
	if inside, err := filepath.Rel(from, filepath.Join(realPath(filepath.Dir(target)), filepath.Base(target))); err == nil && filepath.IsLocal(inside) {
		target = filepath.Join(to, inside)
	}
	if old, _ := os.Readlink(copied); old == target {
		return nil
	}
	return cmp.Or(os.RemoveAll(copied), os.Symlink(target, copied))
}

// copyFile copies a file unless the copy is current. The copy's modification time is the keydir.ChangeTime of the
// original, so a change to either of them shows without a read.
func copyFile(from, to string) error {
	info, err := os.Lstat(from)
	if err != nil {
		return err
	}
	changed, settled := keydir.ChangeTime(info), keydir.StampOf(info) != keydir.Stamp{}
	old, err := os.Lstat(to)
	alike := err == nil && old.Mode() == info.Mode().Perm() && old.Size() == info.Size()
	if alike && settled && old.ModTime().Equal(changed) {
		return nil
	}
	if !alike || !cliutil.FileHolds(to, origin.RegularContents(from)) {
		if err := copyContents(from, to, info.Mode().Perm()); err != nil {
			return err
		}
	}
	if !settled {
		return nil
	}
	return os.Chtimes(to, time.Time{}, changed)
}

func copyContents(from, to string, mode fs.FileMode) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }()
	if err := os.RemoveAll(to); err != nil {
		return err
	}
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return cmp.Or(err, out.Chmod(mode), out.Close())
}
