package raftlog

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/raftlog/logtest"
)

// A zero at the end of the last checksum looks like the unused part of the segment.
func TestOpen_RejectsCorruptionBeforeAWriteThatEndsInZero(t *testing.T) {
	dir := openTestDir(t, t.TempDir())
	dir.walSegment = 4 * testSegment
	l := openTestLogs(t, dir, WAL)
	path := filepath.Join(dir.path, WALDir, "00000000000000000001-0000000000000000.wal")
	var data []byte
	var ends []int // of each write
	for len(ends) < 3 || ends[len(ends)-1]%walFrameHeader == 0 {
		index := uint64(len(ends) + 1)
		logtest.Append(t, l.Log, index, index, 2)
		var err error
		if data, err = os.ReadFile(path); err != nil || index > 2000 {
			t.Fatalf("no checksum of %d ends in zero: %v", index, err)
		}
		ends = append(ends, len(bytes.TrimRight(data, "\x00")))
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	data[ends[len(ends)-3]] = 0xff // the frame type of the last write but one
	write(t, path, data)
	if _, err := dir.OpenLogs(WAL); !errors.Is(err, command.ErrCorrupt) {
		t.Errorf("got %v, want ErrCorrupt", err)
	}
}
