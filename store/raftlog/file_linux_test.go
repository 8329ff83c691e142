package raftlog

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/types"
	"golang.org/x/sys/unix"
)

// dirOnDisk returns a temporary directory on ext4 or XFS. The default one may be on tmpfs, which
// cannot evict pages.
func dirOnDisk(t *testing.T) string {
	for _, parent := range []string{os.TempDir(), "/var/tmp"} {
		var volume unix.Statfs_t
		if unix.Statfs(parent, &volume) == nil && (volume.Type == unix.EXT4_SUPER_MAGIC || volume.Type == unix.XFS_SUPER_MAGIC) {
			t.Setenv("GOTMPDIR", parent)
			t.Setenv("TMPDIR", parent)
			return t.TempDir()
		}
	}
	t.Skip("neither the temporary directory nor /var/tmp is on ext4 or XFS")
	return ""
}

func TestSegmentWriter_EvictsSyncedDataFromPageCache(t *testing.T) {
	const size = 16 * evictUnit
	dir := dirOnDisk(t)
	file, err := walfs.New().Create(dir, "segment", 2*size)
	if err != nil {
		t.Fatal(err)
	}
	w := newSegmentWriter(types.SegmentInfo{BaseIndex: 1, SizeLimit: 2 * size}, file)
	t.Cleanup(func() { _ = w.Close() })
	data := bytes.Repeat([]byte("entry"), 100_000)
	for i := uint64(1); w.end < size; i++ {
		if err := w.Append([]types.LogEntry{{Index: i, Data: data}}); err != nil {
			t.Fatal(err)
		}
	}

	f, err := os.Open(filepath.Join(dir, "segment"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	var stat unix.Cachestat_t
	if err := unix.Cachestat(uint(f.Fd()), &unix.CachestatRange{Len: size}, &stat, 0); err != nil {
		t.Skipf("SKIPPED: cachestat needs Linux 6.5: %v", err)
	}
	if held := int(stat.Cache) * os.Getpagesize(); held > size/2 {
		t.Errorf("the page cache holds %d of %d bytes", held, size)
	}
	if got, err := w.GetLog(1); err != nil || !bytes.Equal(got.Bs, data) {
		t.Errorf("the first entry does not read as it was written: %v", err)
	}
}
