package atomicfile

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
)

func replaceWith(t *testing.T, path string, o Options, during func()) fs.FileInfo {
	t.Helper()
	err := Replace(Host, path, o, func(w io.Writer) error {
		during()
		_, err := io.WriteString(w, "new")
		return err
	})
	info, statErr := os.Stat(path)
	if err := cmp.Or(err, statErr); err != nil {
		t.Fatal(err)
	}
	return info
}

func oldFile(t *testing.T, mode fs.FileMode) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := cmp.Or(os.WriteFile(path, nil, mode), os.Chmod(path, mode)); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestReplace_KeepsTheModeUnlessItExposesASecret(t *testing.T) {
	for _, c := range []struct {
		privacy   Privacy
		old, want fs.FileMode
	}{{Private, 0o644, 0o644}, {Secret, 0o644, 0o600}, {Secret, 0o640, 0o640}, {Private, 0o400, 0o400}} {
		if got := replaceWith(t, oldFile(t, c.old), Options{Privacy: c.privacy}, func() {}).Mode(); got != c.want {
			t.Errorf("%+v: the mode is %v", c, got)
		}
	}
}

func TestReplace_KeepsOwnerAndGroup(t *testing.T) {
	path := oldFile(t, 0o640)
	if err := os.Chown(path, 4321, 4322); err != nil {
		t.Skipf("this test runs only as root: %v", err)
	}
	if s := replaceWith(t, path, Options{}, func() {}).Sys().(*syscall.Stat_t); s.Uid != 4321 || s.Gid != 4322 {
		t.Errorf("the file belongs to %d:%d", s.Uid, s.Gid)
	}
}

func TestReplace_KeepsTheAccessListOrItsAbsence(t *testing.T) {
	const anyone = "\xff\xff\xff\xff" // The list lets user 0 read, and denies the group.
	list := []byte("\x02\x00\x00\x00" + "\x01\x00\x06\x00" + anyone + "\x02\x00\x04\x00\x00\x00\x00\x00" +
		"\x04\x00\x00\x00" + anyone + "\x10\x00\x04\x00" + anyone + "\x20\x00\x00\x00" + anyone)
	with, without := oldFile(t, 0o640), oldFile(t, 0o640)
	if err := cmp.Or(syscall.Setxattr(with, accessListAttribute, list, 0), syscall.Setxattr(filepath.Dir(without), "system.posix_acl_default", list, 0)); err != nil {
		t.Skipf("this test runs only on a file system with POSIX access lists: %v", err)
	}
	for path, want := range map[string][]byte{with: list, without: nil} {
		replaceWith(t, path, Options{}, func() {})
		got := make([]byte, 256)
		if n, _ := syscall.Getxattr(path, accessListAttribute, got); !bytes.Equal(got[:max(n, 0)], want) {
			t.Errorf("the access list is %q, want %q", got[:max(n, 0)], want)
		}
	}
}

func TestRemoveAbandoned_SparesFilesThatAreBeingWritten(t *testing.T) {
	path := oldFile(t, 0o600)
	dir := filepath.Dir(path)
	if err := os.WriteFile(filepath.Join(dir, TemporaryPrefix+strings.Repeat("A", 26)), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	replaceWith(t, path, Options{}, func() { RemoveAbandoned(Host, dir) })
	if left, err := os.ReadDir(dir); err != nil || len(left) != 1 {
		t.Errorf("the directory holds %v, %v", left, err)
	}
}

func TestReplace_AsksBeforeTheOwnerLosesAccess(t *testing.T) {
	refusal := errors.New("refused")
	runtime.LockOSThread() // The file system user is a property of the thread.
	defer runtime.UnlockOSThread()
	for mode, want := range map[fs.FileMode]error{0o660: refusal, 0o664: nil} {
		t.Chdir(filepath.Dir(oldFile(t, mode)))
		if err := cmp.Or(os.Chown("file", 4321, os.Getgid()), os.Chmod(".", 0o777)); err != nil {
			t.Skipf("this test runs only as root: %v", err)
		}
		_ = syscall.Setfsuid(4323)
		err := Replace(Host, "file", Options{Confirm: func(string) error { return refusal }}, func(io.Writer) error { return nil })
		_ = syscall.Setfsuid(0)
		if !errors.Is(err, want) {
			t.Errorf("mode %v: got %v, want %v", mode, err, want)
		}
	}
}
