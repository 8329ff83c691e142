package datadir

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/nofollow"
)

// MarkRemoved durably records that the cluster has permanently removed the learner that owns the directory.
// The file is empty, so that it fits on a full disk. A directory without a state is left untouched.
func MarkRemoved(path string) error { return mark(path, RemovedFile) }

// MarkCopy durably records that the directory is a copy, because its member has responded from another one.
func MarkCopy(path string) error { return mark(path, CopyFile) }

func mark(path, file string) error {
	if _, err := os.Stat(filepath.Join(path, StateFile)); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err := nofollow.WriteFile(filepath.Join(path, file), nil, FileMode); err != nil {
		return err
	}
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// CheckRemoved returns command.ErrRemoved if MarkRemoved has marked the directory.
func CheckRemoved(path string) error {
	name := filepath.Join(path, RemovedFile)
	if _, err := os.Stat(name); err == nil {
		return command.ErrRemoved.With("this is recorded in %s; delete that file to ask the cluster again", name)
	}
	return nil
}

// CheckNotCopy returns an error if MarkCopy has marked the directory.
func CheckNotCopy(path string) error {
	name := filepath.Join(path, CopyFile)
	if _, err := os.Stat(name); err == nil {
		return &Error{Path: path, Permanent: true, Cause: "was started while the same node was running elsewhere",
			Remedy: "leave this host stopped; if the other one is gone for good, delete the file " + name}
	}
	return nil
}
