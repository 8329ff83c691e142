package raftlog

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/raftlog/logtest"
)

func TestReleaseSpace_FreesDeletedEntriesOfABoltLog(t *testing.T) {
	const size = 50_000
	d := openTestDir(t, t.TempDir())
	l := openTestLogs(t, d, Bolt)
	logtest.Append(t, l.Log, 1, 200, size)
	if err := l.Log.DeleteRange(1, 190); err != nil {
		t.Fatal(err)
	}
	if err := l.ReleaseSpace(); err != nil {
		t.Fatal(err)
	}
	if got := disk.Allocated(filepath.Join(d.path, BoltFile)); got > 20*size {
		t.Errorf("10 entries of %d bytes take %d", size, got)
	}
	logtest.Append(t, l.Log, 201, 220, size)
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	l = openTestLogs(t, d, Bolt)
	for index := uint64(191); index <= 220; index++ {
		var e raft.Log
		if err := l.Log.GetLog(index, &e); err != nil || !logtest.Same(&e, logtest.Entry(index, 1, size)) {
			t.Errorf("entry %d has changed: %v", index, err)
		}
	}
}

func TestReleaseSpace_RetriesAfterAFailure(t *testing.T) {
	const size = 50_000
	d := openTestDir(t, t.TempDir())
	l := openTestLogs(t, d, Bolt)
	logtest.Append(t, l.Log, 1, 200, size)
	path := filepath.Join(d.path, BoltFile)
	if err := errors.Join(l.Log.DeleteRange(1, 190), os.Rename(path, path+".moved")); err != nil {
		t.Fatal(err)
	}
	if err := l.ReleaseSpace(); err == nil {
		t.Fatal("ReleaseSpace succeeded without the file")
	}
	if err := errors.Join(os.Rename(path+".moved", path), l.ReleaseSpace()); err != nil {
		t.Fatal(err)
	}
	if got := disk.Allocated(path); got > 20*size {
		t.Errorf("10 entries of %d bytes take %d", size, got)
	}
}
