package datadir

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/hashicorp/raft-wal/metadb"
	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/internal/testutil/faultfs"
	"github.com/holdfast-db/holdfast/store/internal/storetest"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// asNobody runs fn on a thread that has only the rights of an ordinary user. The thread exits
// afterwards.
func asNobody(t *testing.T, fn func()) {
	t.Helper()
	done := make(chan bool)
	go func() {
		defer close(done)
		if os.Geteuid() == 0 {
			runtime.LockOSThread() // never unlocked, so that the thread is not reused
			const nobody = 65534
			if _, _, errno := unix.RawSyscall(unix.SYS_SETRESUID, ^uintptr(0), nobody, ^uintptr(0)); errno != 0 {
				t.Errorf("setresuid: %v", errno)
				return
			}
		}
		fn()
	}()
	<-done
}

func TestOpen_RejectsDirectoryWithoutPermissions(t *testing.T) {
	cases := []struct {
		name  string
		spoil func(dir string) (path string)
		cause string
	}{
		{"no right to write", func(d string) string { os.Chmod(d, 0o555); return d }, "is not writable"},
		{"no right to read", func(d string) string { os.Chmod(d, 0o333); return d }, "is not writable"},
		{"no right to look", func(d string) string { os.Chmod(d, 0); return filepath.Join(d, "x") }, "cannot be accessed: permission denied"},
		{"no right to create", func(d string) string { os.Chmod(d, 0o555); return filepath.Join(d, "a", "b") }, "cannot be created in "},
		{"no right to read the identity", func(d string) string {
			os.Chmod(d, 0o777)
			os.Chmod(filepath.Join(d, IdentityFile), 0)
			return d
		}, "identity.json that cannot be read: permission denied"},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			base, err := os.MkdirTemp("/tmp", "store") // other users cannot enter t.TempDir
			if err != nil {
				t.Fatal(err)
			}
			os.Chmod(base, 0o755)
			dir := filepath.Join(base, "data")
			t.Cleanup(func() { os.Chmod(dir, 0o700); os.RemoveAll(base) })
			d := openTestDir(t, dir)
			d.Close()
			path := c.spoil(dir)
			root, before := os.Geteuid() == 0, ""
			if root { // only root can still read the directory
				before = storetest.Tree(t, base)
			}
			asNobody(t, func() {
				_, _, err := Inspect(path)
				storetest.WantOneLine(t, err, c.cause)
				_, err = Open(path, d.Identity(), nil)
				storetest.WantOneLine(t, err, c.cause)
			})
			if root && storetest.Tree(t, base) != before {
				t.Error("the directory was changed")
			}
		})
	}
}

// wantRemedyInPlace checks that an error does not advise using another directory. The data is
// intact, and a node without it could start a new cluster.
func wantRemedyInPlace(t *testing.T, err error, cause, remedy string) {
	t.Helper()
	storetest.WantOneLine(t, err, cause)
	if s := err.Error(); !strings.Contains(s, remedy) || strings.Contains(s, "--data-dir") || strings.Contains(s, "joins as a new member") {
		t.Errorf("%q: want the remedy %q, and no other directory", s, remedy)
	}
}

// mountReadOnly makes dir read-only until the test ends.
func mountReadOnly(t *testing.T, dir string) {
	t.Helper()
	if err := unix.Mount(dir, dir, "", unix.MS_BIND, ""); err != nil {
		t.Skipf("SKIPPED: a mount needs root: %v", err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, 0); err != nil {
			t.Error(err)
		}
	})
	if err := unix.Mount("", dir, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""); err != nil {
		t.Fatal(err)
	}
}

func TestOpen_LocksEdgeDirectoryOnReadOnlyDisk(t *testing.T) {
	dir, id := t.TempDir(), NewEdgeIdentity("till", "shop")
	d, err := Open(dir, id, nil)
	if err != nil {
		t.Fatal(err)
	}
	d.Close()
	storetest.Write(t, filepath.Join(dir, UnsyncedFile), nil) // the last write before the remount failed
	mountReadOnly(t, dir)
	if d, err = Open(dir, id, nil); err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	_, err = Open(dir, id, nil)
	storetest.WantOneLine(t, err, "is in use")
	if err := d.CheckUsable(); !errors.Is(err, unix.EROFS) {
		t.Errorf("CheckUsable = %v, want the error of a read-only disk", err)
	}
}

// A system call filter makes mincore fail with EPERM, which must not pass for another user's file.
func TestEachFile_ReportsForbiddenSystemCall(t *testing.T) {
	err := eachFile(wholeDir(t, raftlog.WAL), func(string) error { return os.NewSyscallError("mincore", unix.EPERM) })
	if err == nil || !strings.Contains(syncRemedy(err), "allow the system call mincore") {
		t.Errorf("got %v, with the remedy %q", err, syncRemedy(err))
	}
}

func TestOpen_AdvisesRemountingReadOnlyDisk(t *testing.T) {
	dir := wholeDir(t, raftlog.WAL)
	id, _, err := Inspect(dir)
	if err != nil {
		t.Fatal(err)
	}
	mountReadOnly(t, dir)
	_, _, err = Inspect(dir)
	wantRemedyInPlace(t, err, "read-only file system", "mount its file system read-write")
	_, err = Open(dir, id, nil)
	wantRemedyInPlace(t, err, "read-only file system", "mount its file system read-write")
	_, _, err = Inspect(filepath.Join(dir, "new"))
	wantRemedyInPlace(t, err, "read-only file system", "mount its file system read-write")
}

// A file that gives an I/O error is neither missing nor known to be corrupt.
func TestInspect_AdvisesCheckingDiskAfterIOError(t *testing.T) {
	for _, part := range []string{IdentityFile, StateFile, raftlog.StableFile, filepath.Join(raftlog.WALDir, metadb.FileName)} {
		t.Run(filepath.Base(part), func(t *testing.T) {
			dir := wholeDir(t, raftlog.WAL)
			t.Chdir(dir) // socket paths must be short
			storetest.Remove(t, part)
			l, err := net.Listen("unix", part) // opening a socket gives ENXIO, as a missing disk does
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			_, _, err = Inspect(dir)
			wantRemedyInPlace(t, err, "cannot be read", "check the disk")
			if !errors.Is(err, unix.ENXIO) {
				t.Errorf("%v is not what the system said", err)
			}
		})
	}
}

// An unwritable directory may simply be the wrong choice, unless it holds a node's data.
func TestInspect_SuggestsOtherDirectoryOnlyWithoutNodeData(t *testing.T) {
	base, err := os.MkdirTemp("/tmp", "store") // other users cannot enter t.TempDir
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(base) })
	os.Chmod(base, 0o755)
	asNobody(t, func() {
		if _, _, err := Inspect(base); err == nil || !strings.Contains(err.Error(), "or choose another --data-dir") {
			t.Error(err)
		}
	})
	storetest.Write(t, filepath.Join(base, IdentityFile), nil)
	asNobody(t, func() {
		_, _, err := Inspect(base)
		wantRemedyInPlace(t, err, "is not writable", "give this user write permission")
	})
}

// A data directory may be the root of a file system, and may hold files of other users.
func TestSyncOrReload_IgnoresInaccessibleFiles(t *testing.T) {
	const nobody = 65534
	path := t.TempDir()
	if err := os.Mkdir(filepath.Join(path, "lost+found"), 0); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(path, "copy"), make([]byte, 1<<20), 0o444); err != nil {
		t.Fatal(err)
	}
	if os.Geteuid() == 0 {
		if err := errors.Join(os.Chown(path, nobody, nobody), os.Chmod(filepath.Dir(path), 0o755)); err != nil {
			t.Fatal(err)
		}
	}
	markUnsynced(path)
	awaitUnsyncedMark(path)
	settled := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // never unlocked, so that the thread exits
		if os.Geteuid() == 0 {
			if err := unix.Setfsuid(nobody); err != nil {
				settled <- err
				return
			}
		}
		settled <- syncOrReload(path)
	}()
	if err := <-settled; err != nil {
		t.Error(err)
	}
}

// An operator may create or copy a data directory without syncing it.
func TestOpen_SyncsDirectoryCreatedByOperator(t *testing.T) {
	volume := faultfs.Mount(t)
	path := filepath.Join(volume.Path(), "lib", "data")
	if err := os.MkdirAll(path, DirMode); err != nil {
		t.Fatal(err)
	}
	d, err := Open(path, NewIdentity("n1", "home"), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if _, ok, err := Inspect(filepath.Join(volume.Crash(volume.Ops(), 0).Path(), "lib", "data")); !ok {
		t.Errorf("it is gone: %v", err)
	}
}
