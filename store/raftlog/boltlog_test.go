package raftlog

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/raftlog/logtest"
)

// A page that is zeroed while the log is open causes ErrCorrupt, like a checksum mismatch. No
// operation crashes the process.
func TestBoltLog_ReportsZeroedPageAsCorrupt(t *testing.T) {
	const entries, page = 40, 4096
	corrupt := 0
	for at := int64(2); ; at++ {
		path := filepath.Join(t.TempDir(), "data")
		l := openTestLogs(t, openTestDir(t, path), Bolt)
		var logs []*raft.Log
		for i := uint64(1); i <= entries; i++ {
			logs = append(logs, logtest.Entry(i, 1, 500))
		}
		if err := l.Log.StoreLogs(logs); err != nil {
			t.Fatal(err)
		}
		f, err := os.OpenFile(filepath.Join(path, BoltFile), os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		was := make([]byte, page)
		if _, err := f.ReadAt(was, at*page); err != nil || bytes.Count(was, []byte{0}) == page {
			break // this page and all later ones are unused
		}
		if _, err := f.WriteAt(make([]byte, page), at*page); err != nil {
			t.Fatal(err)
		}
		for what, use := range map[string]func() error{
			"first": func() error { _, err := l.log.db.FirstIndex(); return err },
			"last":  func() error { _, err := l.log.db.LastIndex(); return err },
			"get": func() error {
				for i := uint64(1); i <= entries; i++ {
					if err := l.log.db.GetLog(i, new(raft.Log)); err != nil {
						return err
					}
				}
				return nil
			},
			"store": func() error { return l.log.db.StoreLogs([]*raft.Log{logtest.Entry(entries+1, 1, 500)}) },
		} {
			if err := use(); errors.Is(err, command.ErrCorrupt) {
				corrupt++
			} else if err != nil && !errors.Is(err, raft.ErrLogNotFound) {
				t.Errorf("page %d is damaged: %s: %v", at, what, err)
			}
		}
	}
	if corrupt == 0 {
		t.Error("no damage was met")
	}
}
