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
	attempts, s := 0, newSnapshot(&reader{tree: &tree{data: make([]byte, 2<<20), remains: &remains{}}}, meta{}, nil, decodeCatalog(nil))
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

func TestCheck_GivesSpaceBackOnAFullDisk(t *testing.T) {
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=64m"); err != nil {
		t.Skipf("SKIPPED: cannot mount a file system: %v", err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })
	r := openHolding(t, dir, "")
	withDeletedValues(t, r)
	r.Check() // fills the reserve
	must(t, r.Apply(Update{Head: Head{Revision: 9, KVRevision: 9, Oldest: 9, Buried: 3}}))
	_ = os.WriteFile(r.path("filler"), make([]byte, 64<<20), 0o600) // as much as fits
	checkUntilIdle(t, r)
	if free := r.FreeSpace(); free < 20<<20 || r.LacksRoomForSync() || r.DiskError() != nil {
		t.Errorf("%d bytes are free, room is short: %v, error %v", free, r.LacksRoomForSync(), r.DiskError())
	}
	must(t, r.Apply(next(r, "new", "v")))
	wantContents(t, open(t, crashed(t, r)), "kept=v new=v")
}
