package store

import (
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/faultfs"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/raftlog"
	"github.com/holdfast-db/holdfast/store/raftlog/logtest"
)

// The calls behind status and metrics must return while any kind of write hangs on the disk.
func TestHangingDisk_DoesNotBlockStatusCalls(t *testing.T) {
	disk := faultfs.Mount(t)
	t.Cleanup(disk.Release)
	n := &testNode{t: t, scenario: fullScenario(), path: disk.Path()}
	for _, s := range []step{start(raftlog.WAL), apply(3)} {
		if err := s.do(n); err != nil {
			t.Fatal(err)
		}
	}
	req := map[string]func(){
		"certified": func() { n.state.LastFresh() },
		"stats":     func() { n.state.Stats() },
		"head":      func() { n.state.Head() },
		"view": func() {
			if v, err := n.state.View(); err == nil {
				_, _ = v.Members()
				v.Close()
			}
		},
		"identity": func() { n.dir.Identity() },
		"disk":     func() { n.dir.Disk().Look() },
		"log":      func() { _, _, _ = n.logs.Bounds(); n.logs.EntryBytes() },
	}
	for what, write := range map[string]func(){
		"the commit marker": func() { n.state.RecordFresh(time.Now().Add(time.Hour)) },
		"the identity":      func() { _ = n.dir.SetPaused(!n.dir.Identity().Paused) },
		"the log":           func() { _ = n.logs.Log.StoreLog(logtest.Entry(4, 1, 10)) },
		"the state":         func() { _ = n.state.Flush(t.Context()) },
	} {
		disk.Fail(faultfs.Fault{At: disk.Ops() + 1, Forever: true, Hang: true})
		written := make(chan struct{})
		go func() { write(); close(written) }()
		eventually(t, "a write of "+what+" hangs", disk.Hanging)
		for asked, fn := range req {
			answered := make(chan struct{})
			go func() { fn(); close(answered) }()
			select {
			case <-answered:
			case <-time.After(time.Minute):
				t.Errorf("%s is not told while %s hangs", asked, what)
			}
		}
		disk.Heal()
		<-written
	}
	if s := n.dir.Disk().Look().State; s != command.DiskOK {
		t.Errorf("in the end the disk is %s", s)
	}
	if err := n.close(); err != nil {
		t.Error(err)
	}
}

// After a failed sync the page cache still shows the written data. The next start, in the same or
// another process, must trust only what is on disk.
func TestFailedSync_DataIsNotTrustedAfterRestart(t *testing.T) {
	for _, kind := range []string{raftlog.WAL, raftlog.Bolt} {
		for _, another := range []bool{false, true} {
			disk := faultfs.Mount(t)
			linked := filepath.Join(t.TempDir(), "linked") // operators may use a symbolic link
			if err := os.Symlink(disk.Path(), linked); err != nil {
				t.Fatal(err)
			}
			n := &testNode{t: t, scenario: fullScenario(), path: linked}
			for _, s := range []step{start(kind), appendLog(1, 5, 1), apply(3), flush()} {
				if err := s.do(n); err != nil {
					t.Fatal(err)
				}
			}
			holdInMemory(t, disk.Path())
			disk.Fail(faultfs.Fault{At: disk.Ops() + 1, Only: faultfs.Fsync})
			if err := n.logs.Log.StoreLog(logtest.Entry(6, 1, 10)); err == nil {
				t.Fatal("a failed sync was not noticed")
			}
			_ = n.close() // reports the failure again
			if another {
				eventually(t, "the directory says so", func() bool {
					_, err := os.Stat(filepath.Join(disk.Path(), datadir.UnsyncedFile))
					return err == nil
				})
				// A process remembers in memory the directories in which a write has failed. Use a
				// new path, so that the failure is known only from the file that marks it, as it
				// would be in another process.
				n.path = filepath.Join(t.TempDir(), "other")
				if err := os.Symlink(disk.Path(), n.path); err != nil {
					t.Fatal(err)
				}
			}
			for range 2 {
				if err := start(kind).do(n); err != nil {
					t.Fatal(err)
				}
				if _, last, err := n.logs.Bounds(); err != nil || last != 5 {
					t.Errorf("%s, another process %v: the log ends at %d, %v; entry 6 never reached the disk", kind, another, last, err)
				}
				if applied, _ := n.state.Applied(); applied != 3 {
					t.Errorf("the state is at %d", applied)
				}
				if err := n.close(); err != nil {
					t.Error(err)
				}
			}
		}
	}
}

// holdInMemory reads the start of each file into the page cache. An ordinary file system caches
// written data by itself, but this FUSE mount does not.
func holdInMemory(t *testing.T, dir string) {
	t.Helper()
	if err := filepath.WalkDir(dir, func(name string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		f, err := os.Open(name)
		if err != nil {
			return err
		}
		defer f.Close()
		_, err = io.CopyN(io.Discard, f, 64<<10)
		if err == io.EOF {
			err = nil
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
}
