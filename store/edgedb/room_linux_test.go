package edgedb

import (
	"errors"
	"os"
	"syscall"
	"testing"
)

func TestReplica_RepeatsACopyOnlyWithMoreRoom(t *testing.T) {
	r := &Replica{dir: t.TempDir()}
	if err := syscall.Mount("tmpfs", r.dir, "tmpfs", 0, "size=4m"); err != nil {
		t.Skipf("SKIPPED: cannot mount a file system: %v", err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(r.dir, syscall.MNT_DETACH) })
	if err := errors.Join(os.WriteFile(r.path(replicaName), make([]byte, 2<<20), 0o600), os.WriteFile(r.path("filler"), make([]byte, 1<<20), 0o600)); err != nil {
		t.Fatal(err)
	}
	attempts, s := 0, newSnapshot(nil, meta{}, nil, decodeCatalog(nil))
	r.current.Store(s)
	expect := func(want int) {
		t.Helper()
		if err := r.ifRoom(&r.noRoom, func(*snapshot) error { attempts++; return syscall.ENOSPC })(s); !errors.Is(err, syscall.ENOSPC) || attempts != want {
			t.Fatalf("%d attempts, want %d: %v", attempts, want, err)
		}
	}
	expect(1)
	expect(1)
	if err := os.Remove(r.path("filler")); err != nil {
		t.Fatal(err)
	}
	expect(2)
}
