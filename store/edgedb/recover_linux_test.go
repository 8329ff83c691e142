package edgedb

import (
	"syscall"
	"testing"
	"time"
)

func TestOpen_ServesAReadOnlyDiskAndWritesWhenItCan(t *testing.T) {
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=4m"); err != nil {
		t.Skipf("SKIPPED: cannot mount a file system: %v", err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })
	remount := func(flags uintptr) { must(t, syscall.Mount("", dir, "", syscall.MS_REMOUNT|flags, "")) }

	remount(syscall.MS_RDONLY)
	r := open(t, dir)
	wantError(t, r.Apply(Update{Catalog: subsetDiff("")}), syscall.EROFS)
	remount(0)
	must(t, r.Apply(Update{Catalog: subsetDiff("")}))
	must(t, r.Adopt(Head{}, []string{""}))
	must(t, r.Apply(next(r, "a", "1")))
	r.RecordFresh(time.Unix(100, 0))
	must(t, r.Close())

	remount(syscall.MS_RDONLY)
	r = open(t, dir)
	wantContents(t, r, "a=1")
	wantError(t, r.DiskError(), syscall.EROFS)
	must(t, r.Apply(Update{Head: headAt(5)}))
	wantError(t, r.Apply(next(r, "b", "2")), syscall.EROFS)
	if r.LastFresh().Unix() != 100 || r.Corruptions() != nil {
		t.Errorf("certified at %v, with damage %v", r.LastFresh(), r.Corruptions())
	}
	remount(0)
	r.Check()
	must(t, r.DiskError())
	if r.current.Load().isRescued() || r.State().Head != headAt(5) {
		t.Errorf("the file is not open for writing, or the head is %+v", r.State().Head)
	}
	must(t, r.Apply(next(r, "b", "2")))
	wantContents(t, open(t, crashed(t, r)), "a=1 b=2")
}
