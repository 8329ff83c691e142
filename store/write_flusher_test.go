package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
)

// withFlushWaiting returns a state whose flush of the key "own" waits for space until free is called.
func withFlushWaiting(t *testing.T) (s *State, free func()) {
	t.Helper()
	dir := t.TempDir()
	var space atomic.Uint64
	volume := disk.New(dir, hclog.NewNullLogger(), nil)
	volume.Space = func(string) (uint64, error) { return space.Load(), nil }
	free = func() { space.Store(1 << 40) }
	s = openTestState(t, StateConfig{Dir: dir, Disk: volume})
	putKey(t, s, "own", "1")
	go func() { _ = s.Flush(t.Context()) }()
	eventually(t, "the beginning of the flush", func() bool { return s.current.Load().immutable != nil })
	return s, free
}

// withoutWaiting returns the error of do, and fails the test if do blocks.
func withoutWaiting(t *testing.T, what string, do func() error) error {
	t.Helper()
	done := make(chan error, 1)
	go func() { done <- do() }()
	eventually(t, "the end of "+what, func() bool { return len(done) > 0 })
	return <-done
}

// The rewrite's file may be the reason why the disk is full.
func TestRewrite_YieldsToFlushWaitingForSpace(t *testing.T) {
	long.Skip(t)
	t.Parallel()
	s, free := withFlushWaiting(t)
	if withoutWaiting(t, "the rewrite", s.rewrite) == nil {
		t.Error("a file was rewritten in the middle of a flush")
	}
	if _, err := os.Stat(filepath.Join(s.cfg.Dir, datadir.RewriteFile)); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the second file is left: %v", err)
	}
	free()
	mustFlush(t, s)
	got, err := openTestState(t, StateConfig{Dir: copyOfFiles(t, s)}).Get("own")
	wantValue(t, got, err, "1")
}

// The swap frees the old file's space and cancels the flush into that file.
func TestSwapCopy_OvertakesFlushWaitingForSpace(t *testing.T) {
	long.Skip(t)
	t.Parallel()
	s, free := withFlushWaiting(t)
	from := someState(t)
	receiveCopy(t, s, writeCopy(t, from))
	if err := withoutWaiting(t, "the swap", func() error { return s.InstallTransfer(true) }); err != nil {
		t.Fatal(err)
	}
	free()
	putKey(t, from, "later", "2")
	putKey(t, s, "later", "2")
	mustFlush(t, s)
	again := openTestState(t, StateConfig{Dir: copyOfFiles(t, s)})
	if again.Head() != from.Head() {
		t.Errorf("the file is at %+v, not at %+v", again.Head(), from.Head())
	}
	got, err := again.Get("own")
	wantValue(t, got, err, "-")
}

func TestFlusher_FlushesLargeValuesEarly(t *testing.T) {
	fill := func(size int) *State {
		s := openTestState(t, StateConfig{})
		for i := range statefile.FlushBytes / size {
			putKey(t, s, fmt.Sprint(i), strings.Repeat("v", size))
		}
		return s
	}
	small, large := fill(4<<10), fill(64<<10)
	eventually(t, "a flush of large values", func() bool { return large.Stats().Flushes > 0 })
	if due, _ := small.flushDue(); due <= 0 || small.Stats().Flushes > 0 {
		t.Error("small values do not wait")
	}
}

func TestReadyToFlush_DoesNotKeepManySupersededChanges(t *testing.T) {
	s := openTestState(t, StateConfig{})
	for _, tc := range []struct {
		keys, changes int
		want          bool
	}{{100, 20_000, false}, {100, 40_000, true}, {50_000, 90_000, false}} {
		ver := &stateVersion{active: newMemtable(), file: s.current.Load().file}
		for i := range tc.changes {
			ver.active.add(&schema.Change{Rec: command.Record{Key: fmt.Sprint(i % tc.keys)}})
		}
		if got := s.readyToFlush(ver); got != tc.want {
			t.Errorf("%d changes of %d keys: got %v, want %v", tc.changes, tc.keys, got, tc.want)
		}
	}
}

func TestFlusher_SkipsEarlyFlushDuringRepair(t *testing.T) {
	s, stream := awaitingRepair(t, StateConfig{})
	putKey(t, s, "large", strings.Repeat("v", statefile.FlushBytes))
	if due, _ := s.flushDue(); due <= 0 {
		t.Error("the large value does not wait")
	}
	receiveCopy(t, s, stream)
}

// Without the minimum free space, the node could not even record its next start.
func TestFlush_StopsAtMinimumFreeSpace(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	volume := disk.New(dir, hclog.NewNullLogger(), nil)
	f, m, _, err := statefile.Open(filepath.Join(dir, datadir.StateFile), 1<<30)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	f.Disk = volume
	changes := newMemtable()
	for rev := range uint64(3) {
		changes.add(&schema.Change{At: schema.Position{Rev: rev + 1}, Table: schema.TableCluster, Enc: make([]byte, statefile.FlushBytes)})
	}
	done := 0
	volume.Space = func(string) (uint64, error) { return disk.DefaultLimits.Floor() - uint64(done), nil }
	if err := f.Flush(changes.changes(), &m, nil, false, &done); !disk.Full(err) || done != 1 {
		t.Errorf("%d changes were written: %v", done, err)
	}
}
