package store

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/internal/testutil/faultfs"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// What a process had written when it was killed, the next one reads from memory, and Raft
// counts on it. So it is durable before the start is done, though no sync of it has ended.
func TestWhatAStartFindsIsDurable(t *testing.T) {
	for _, kind := range []string{raftlog.WAL, raftlog.Bolt} {
		for _, unfinished := range []step{appendLog(6, 6, 1), voteFor(7, "n3"), flush()} {
			t.Run(kind+"/"+unfinished.name, func(t *testing.T) {
				killed := killedInEachSync(t, kind, unfinished)
				if len(killed) == 0 {
					t.Error("nothing was synced")
				}
				for i, disk := range killed {
					found, ops := whatIsFound(t, disk, kind)
					if left, _ := whatIsFound(t, disk.Crash(ops, 0), kind); left != found {
						t.Errorf("killed in sync %d, a start finds %+v; a loss of power then leaves %+v", i, found, left)
					}
				}
			})
		}
	}
}

// killedInEachSync returns what a process leaves behind that is killed in one of the syncs of a
// step, for each of them.
func killedInEachSync(t *testing.T, kind string, unfinished step) (killed []*faultfs.FS) {
	for ops := 1; ; ops++ {
		disk := faultfs.Mount(t)
		n := &living{t: t, life: wholeLife(), path: disk.Path()}
		for _, s := range []step{start(kind), appendLog(1, 5, 1), voteFor(6, "n2"), apply(3), flush(), apply(5)} {
			if err := s.do(n); err != nil {
				t.Fatal(err)
			}
		}
		began := disk.Ops()
		disk.Fail(faultfs.Fault{At: began + ops, Only: faultfs.Fsync, Hang: true})
		done := make(chan error, 1)
		go func() { done <- unfinished.do(n) }()
		var err error
		ended := false
		eventually(t, "the step hangs or ends", func() bool {
			select {
			case err = <-done:
				ended = true
			default:
			}
			return ended || disk.Hanging()
		})
		if !ended {
			killed = append(killed, disk.Copy())
			ops = len(disk.Trace()) - began // the next one comes later
		}
		disk.Heal()
		if !ended {
			err = <-done
		}
		if err != nil {
			t.Fatal(err)
		}
		if err := n.close(); err != nil {
			t.Error(err)
		}
		if ended {
			return killed
		}
	}
}

// promises are what Raft counts on: the end of its log, its vote, its snapshot.
type promises struct {
	last, voteTerm uint64
	candidate      string
	snapshot       uint64
}

// whatIsFound is what Raft is shown at a start from a disk, and how many operations that took.
func whatIsFound(t *testing.T, disk *faultfs.FS, kind string) (p promises, ops int) {
	t.Helper()
	n := &living{t: t, life: wholeLife(), path: disk.Path()}
	if err := start(kind).do(n); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := n.close(); err != nil {
			t.Error(err)
		}
	}()
	ops = disk.Ops()
	_, last, err := n.logs.Bounds()
	if err != nil {
		t.Fatal(err)
	}
	term, err := n.logs.Stable.GetUint64([]byte(raftlog.LastVoteTermKey))
	if err != nil {
		t.Fatal(err)
	}
	candidate, err := n.logs.Stable.Get([]byte(raftlog.LastVoteCandKey))
	if err != nil {
		t.Fatal(err)
	}
	return promises{last, term, string(candidate), n.state.Stats().DurableIndex}, ops
}

// A data directory may be the root of a file system, and hold what others have put there.
func TestWhatANodeMayNotUseDoesNotKeepItFromStarting(t *testing.T) {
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
	mistrust(path)
	awaitMistrust(path)
	settled := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // and the thread ends with this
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

// An operator makes or copies a data directory, and syncs nothing.
func TestADirectoryThatOthersHaveMadeOutlastsALossOfPower(t *testing.T) {
	volume := faultfs.Mount(t)
	path := filepath.Join(volume.Path(), "lib", "data")
	if err := os.MkdirAll(path, dirMode); err != nil {
		t.Fatal(err)
	}
	d, err := OpenDir(path, NewIdentity("n1", "home"), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if _, ok, err := Inspect(filepath.Join(volume.Crash(volume.Ops(), 0).Path(), "lib", "data")); !ok {
		t.Errorf("it is gone: %v", err)
	}
}
