//go:build linux

package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/faultfs"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/store/datadir"
)

// After a power loss at any point of a restore, the next start must find either the old or the
// restored state. From the old state, replaying the restore must give the same result.
func TestRestore_IsAtomicAcrossPowerLoss(t *testing.T) {
	long.Skip(t)
	for _, ahead := range []bool{false, true} {
		t.Run(fmt.Sprintf("ahead=%v", ahead), func(t *testing.T) { cutRestoreShort(t, ahead) })
	}
}

func cutRestoreShort(t *testing.T, ahead bool) {
	seed := seed.Value()
	_, snapshot := clusterWithSnapshot(t)
	disk := faultfs.Mount(t)
	open := func(dir string) *State {
		t.Helper()
		s, err := OpenState(StateConfig{Dir: dir, BufferAge: time.Hour, MaxData: 1 << 30})
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	s := open(disk.Path())
	putKey(t, s, "a", "1")
	c := stageSnapshot(t, s, snapshot)
	mustFlush(t, s)
	before, began := s.Head(), disk.Ops()
	if ahead {
		if err := s.BuildRestore(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := restoreNow(t, s, c); err != nil {
		t.Fatal(err)
	}
	after, ended := s.Head(), disk.Ops()
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	r := rand.New(rand.NewPCG(seed, 0))
	old, restored := 0, 0
	// Few operations follow the swap of the files, so a sample alone can miss the restored state.
	for _, op := range append(someOf(r, began, ended, 60), began, ended) {
		left := disk.Crash(op, r.Uint64N(3)*seed)
		s := open(left.Path())
		if _, err := os.Stat(filepath.Join(left.Path(), datadir.ScratchDir)); !os.IsNotExist(err) {
			t.Errorf("after operation %d files of the restore are left: %v", op, err)
		}
		switch s.Head() {
		case before:
			old++
			if _, err := restoreNow(t, s, c); err != nil {
				t.Fatalf("again after operation %d: %v", op, err)
			}
		case after:
			restored++
		default:
			t.Fatalf("after operation %d (seed %d): %+v, neither %+v nor %+v", op, seed, s.Head(), before, after)
		}
		if s.Head() != after || len(liveRecords(t, s)) != 51 {
			t.Fatalf("after operation %d: %+v, not %+v", op, s.Head(), after)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		inspect(t, left.Path())
		left.Close()
	}
	if old == 0 || restored == 0 {
		t.Errorf("the old state was found %d times, the new one %d times: the test misses one of them", old, restored)
	}
}

// A disk that fills up at any stage delays a restore but does not fail it.
func TestRestore_WaitsForSpace(t *testing.T) {
	long.Skip(t)
	_, snapshot := clusterWithSnapshot(t)
	build := func(t *testing.T, s *State, c *command.Restore) {
		if err := s.BuildRestore(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	for what, when := range map[string]struct {
		before, full func(*testing.T, *State, *command.Restore)
	}{
		"full when it is due":          {},
		"full once it was built ahead": {before: build},
		"full while it is built ahead": {full: func(t *testing.T, s *State, c *command.Restore) {
			if err := s.BuildRestore(t.Context(), c); !errors.Is(err, command.ErrDiskFull) {
				t.Errorf("built on a full disk: %v", err)
			}
		}},
	} {
		t.Run(what, func(t *testing.T) {
			disk := faultfs.Mount(t)
			s, err := OpenState(StateConfig{Dir: disk.Path(), BufferAge: time.Hour, MaxData: 1 << 30})
			if err != nil {
				t.Fatal(err)
			}
			c := stageSnapshot(t, s, snapshot)
			mustFlush(t, s)
			if when.before != nil {
				when.before(t, s, c)
			}
			disk.Fail(faultfs.Fault{At: disk.Ops() + 1, Forever: true, Err: syscall.ENOSPC})
			if when.full != nil {
				when.full(t, s, c)
			}
			met := disk.Met()
			done := make(chan error, 1)
			go func() {
				_, err := restoreNow(t, s, c)
				done <- err
			}()
			for deadline := time.Now().Add(20 * time.Second); met == "" && disk.Met() == ""; time.Sleep(time.Millisecond) {
				if time.Now().After(deadline) {
					t.Fatal("the restore never met the full disk")
				}
			}
			disk.Heal()
			if err := <-done; err != nil {
				t.Fatal(err)
			}
			if len(liveRecords(t, s)) != 51 {
				t.Error("the archive is not restored")
			}
			awaitNoFiles(t, s)
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}
		})
	}
}
