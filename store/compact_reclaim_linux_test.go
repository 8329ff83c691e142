package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/storetest"
)

func allocatedBytes(t *testing.T, s *State) int64 {
	t.Helper()
	var st unix.Stat_t
	if err := unix.Stat(filepath.Join(s.cfg.Dir, datadir.StateFile), &st); err != nil {
		t.Fatal(err)
	}
	return st.Blocks * 512
}

func TestState_ReturnsFreePagesToAFullDisk(t *testing.T) {
	t.Parallel()
	cfg, setFree := onFakeDisk(t)
	s := stateWithFreePages(t, cfg, 10_000)
	before := allocatedBytes(t, s)
	setFree(disk.DefaultReserve / 2)
	eventually(t, "the file takes a third of its space", func() bool { return allocatedBytes(t, s) < before/3 })

	// The holes are filled again by later writes, and the file survives a restart.
	for i := range 100 {
		putKey(t, s, fmt.Sprint("again/", i), strings.Repeat("w", 20_000))
	}
	s = reopen(t, s)
	rec, err := s.Get("key/009990")
	wantValue(t, rec, err, strings.Repeat("v", 500))
	rec, err = s.Get("again/99")
	wantValue(t, rec, err, strings.Repeat("w", 20_000))
}

func TestReleaseFreePages_KeepsThePagesOfAnOpenView(t *testing.T) {
	t.Parallel()
	s := openTestState(t, StateConfig{})
	value := strings.Repeat("v", 1<<20)
	putKey(t, s, "k", value)
	mustFlush(t, s)
	old := mustView(t, s)
	defer old.Close()
	deleteKey(t, s, "k")
	inOneEntry(t, s, func(b *Batch) { b.Compact(b.Revision()) })
	compactAll(t, s)
	release := func() {
		for more := true; more; {
			var err error
			if more, err = s.releaseFreePages(); err != nil {
				t.Fatal(err)
			}
		}
	}
	release()
	rec, err := old.Get("k")
	wantValue(t, rec, err, value)
	old.Close()
	release()
	if size := allocatedBytes(t, s); size > 1<<19 {
		t.Errorf("the file takes %d bytes after the view was closed", size)
	}
}

func TestReleaseFreePages_IsInvisibleToConcurrentReaders(t *testing.T) {
	t.Parallel()
	s := openTestState(t, StateConfig{})
	var done atomic.Bool
	failed := make(chan error)
	go func() {
		var err error
		for err == nil && !done.Load() {
			err = s.Export(t.Context(), "", 0, func(command.Record) error { return nil })
			if errors.Is(err, command.ErrCompacted) {
				err = nil
			}
		}
		failed <- err
	}()
	for i := range storetest.Rounds(150) {
		putKey(t, s, fmt.Sprint(i%20), strings.Repeat("v", 100*i))
		inOneEntry(t, s, func(b *Batch) { b.Compact(b.Revision()) })
		compactAll(t, s)
		if _, err := s.releaseFreePages(); err != nil {
			t.Error(err)
		}
	}
	done.Store(true)
	if err := <-failed; err != nil {
		t.Error(err)
	}
}

func TestReleaseFreePages_LeavesATransactionToFallBackTo(t *testing.T) {
	s := openTestState(t, StateConfig{})
	for i := range 60 {
		putKey(t, s, fmt.Sprint("k", i), strings.Repeat("v", 300))
		mustFlush(t, s)
	}
	for range 3 {
		if _, err := s.releaseFreePages(); err != nil {
			t.Fatal(err)
		}
	}
	for header := range 2 {
		dir := copyOfFiles(t, s)
		path := filepath.Join(dir, datadir.StateFile)
		torn, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		clear(torn[header*os.Getpagesize():][:512])
		storetest.Write(t, path, torn)
		rec, err := openReadOnly(t, dir).Get("k59")
		wantValue(t, rec, err, strings.Repeat("v", 300))
	}
}
