package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestCreate_LeavesRootsFilesToTheOwnerOfTheParent(t *testing.T) {
	parent := t.TempDir()
	if err := os.Chown(parent, 7, 8); err != nil {
		t.Skipf("this test runs only as root: %v", err)
	}
	path, id := filepath.Join(parent, "nodes", "n1"), NewIdentity("n1", "home")
	if err := Create(path, &id, func() error { return os.WriteFile(filepath.Join(path, StateFile), nil, FileMode) }); err != nil {
		t.Fatal(err)
	}
	_ = filepath.Walk(parent, func(name string, info fs.FileInfo, err error) error {
		if err != nil || info.Sys().(*syscall.Stat_t).Uid != 7 {
			t.Errorf("%s is not the owner's: %v", name, err)
		}
		return nil
	})
}

func TestOpen_DoesNotWriteThroughLinks(t *testing.T) {
	for _, name := range []string{LockFile, IdentityTmpFile} {
		path, other := t.TempDir(), filepath.Join(t.TempDir(), "other")
		if err := os.Symlink(other, filepath.Join(path, name)); err != nil {
			t.Fatal(err)
		}
		if d, err := Open(path, NewIdentity("n1", "home"), nil); err == nil {
			_ = d.Close()
		}
		if _, err := os.Stat(other); err == nil {
			t.Errorf("the link %s was followed", name)
		}
	}
}

func TestMarks_DoNotWriteThroughLinks(t *testing.T) {
	create := func(path string) error {
		id := NewIdentity("n1", "home")
		return Create(path, &id, func() error { return nil })
	}
	for name, write := range map[string]func(string) error{
		RestoringFile: create, RejoiningFile: MarkRejoining, RemovedFile: MarkRemoved, CopyFile: MarkCopy,
	} {
		path, other := t.TempDir(), filepath.Join(t.TempDir(), "other")
		if err := errors.Join(os.WriteFile(filepath.Join(path, StateFile), nil, FileMode), os.Symlink(other, filepath.Join(path, name))); err != nil {
			t.Fatal(err)
		}
		if err := write(path); err == nil {
			t.Errorf("the link %s was accepted", name)
		}
		if _, err := os.Stat(other); err == nil {
			t.Errorf("the link %s was followed", name)
		}
	}
}
