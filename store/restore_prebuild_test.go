package store

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/datadir"
)

// With or without a prebuilt file, a restore must give the same state as in the first release. The
// expected hashes come from that release.
func TestBuildRestore_DoesNotChangeResult(t *testing.T) {
	const restored, after = "43d7f9b0122aeb2d373e432798873c53 5e54ef638754d91e09a39ad0c212f3c6", "a2ef2950035d08f4b2f8dd981cff2d54 5ab107481e8d148bf339af1d905058f7"
	snapshot, err := os.ReadFile("testdata/small.snap")
	if err != nil {
		t.Fatal(err)
	}
	build := func(t *testing.T, s *State, c *command.Restore) {
		if err := s.BuildRestore(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	nothing := func(*testing.T, *State, *command.Restore) {}
	for what, way := range map[string]struct {
		early, late func(t *testing.T, s *State, c *command.Restore)
		uses        bool // the prebuilt file is used
	}{
		"with its entry":                        {nothing, nothing, false},
		"ahead":                                 {nothing, build, true},
		"ahead, of pieces that have come since": {build, nothing, false},
		"ahead, and is not ready when it is due": {nothing, func(t *testing.T, s *State, c *command.Restore) {
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			if err := s.BuildRestore(ctx, c); err != nil && !errors.Is(err, context.Canceled) {
				t.Fatal(err)
			}
		}, true},
	} {
		t.Run(what, func(t *testing.T) {
			s := openTestState(t, StateConfig{})
			inOneEntry(t, s, func(b *Batch) {
				b.SetCluster(command.Cluster{ID: "new", Datacenter: "dc1"})
				b.SetMember(command.Member{ID: "n1", Name: "one"})
				b.Put(command.Record{Key: SpaceRemoved + "n0", CreateRevision: b.NextRevision()})
			})
			c := stageSnapshot(t, s, snapshot)
			way.early(t, s, c)
			piece := StageKey(c.ID, 1)
			rec, err := s.Get(piece)
			if err != nil {
				t.Fatal(err)
			}
			deleteKey(t, s, piece)
			putKey(t, s, piece, string(rec.Value))
			way.late(t, s, c)
			s.prebuilds.mu.Lock()
			ahead := s.prebuilds.current
			s.prebuilds.mu.Unlock()
			if _, err := restoreNow(t, s, c); err != nil {
				t.Fatal(err)
			}
			if h := s.Head(); fmt.Sprintf("%x %x", h.Lineage, h.Hash) != restored {
				t.Errorf("restored: %x %x, not %s", h.Lineage, h.Hash, restored)
			}
			if used := ahead != nil && ahead.file.meta.Revision == s.Revision(); used != way.uses {
				t.Errorf("what was built ahead is used: %v", used)
			}
			putKey(t, s, "a", "2")
			if h := s.Head(); fmt.Sprintf("%x %x", h.Lineage, h.Hash) != after {
				t.Errorf("a write later: %x %x, not %s", h.Lineage, h.Hash, after)
			}
			awaitNoFiles(t, s)
		})
	}
}

func TestRestore_EmptySnapshotEmptiesState(t *testing.T) {
	snapshot := snapshotOf(t, openTestState(t, StateConfig{}))
	for _, ahead := range []bool{false, true} {
		s := openTestState(t, StateConfig{})
		putKey(t, s, "a", "1")
		c := stageSnapshot(t, s, snapshot)
		if ahead {
			if err := s.BuildRestore(t.Context(), c); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := restoreNow(t, s, c); err != nil || len(liveRecords(t, s)) != 0 {
			t.Errorf("ahead %v: %d keys, %v", ahead, len(liveRecords(t, s)), err)
		}
		s = reopen(t, s)
		putKey(t, s, "a", "2")
	}
}

// awaitNoFiles waits until the scratch directory is empty.
func awaitNoFiles(t *testing.T, s *State) {
	t.Helper()
	for end := time.Now().Add(10 * time.Second); ; time.Sleep(time.Millisecond) {
		left, err := os.ReadDir(filepath.Join(s.cfg.Dir, datadir.ScratchDir))
		if err == nil && len(left) == 0 {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("files are left: %v, %v", left, err)
		}
	}
}

func TestBuildRestore_FileIsRemovedWithItsPieces(t *testing.T) {
	_, snapshot := clusterWithSnapshot(t)
	for what, end := range map[string]func(s *State){
		"the restore was given up": func(s *State) { deleteKey(t, s, StageKey("x", 0)) },
		"another state has come": func(s *State) {
			from := openTestState(t, StateConfig{})
			for i := range 200 {
				putKey(t, from, fmt.Sprint("key/", i), "1")
			}
			if st := syncState(t, from, s); st.Kind != command.CopyFull {
				t.Fatalf("a copy of kind %s came", st.Kind)
			}
		},
	} {
		t.Run(what, func(t *testing.T) {
			s := openTestState(t, StateConfig{})
			c := stageSnapshot(t, s, snapshot)
			if err := s.BuildRestore(t.Context(), c); err != nil {
				t.Fatal(err)
			}
			end(s)
			awaitNoFiles(t, s)
			before := s.Head()
			if _, err := restoreNow(t, s, c); !errors.Is(err, command.ErrSnapshotFile) {
				t.Errorf("a restore without its pieces: %v", err)
			}
			if now := s.Head(); now.Revision != before.Revision || now.Lineage != before.Lineage {
				t.Errorf("from %+v to %+v", before, now)
			}
			if err := s.BuildRestore(t.Context(), c); !errors.Is(err, command.ErrSnapshotFile) {
				t.Errorf("it is built without its pieces: %v", err)
			}
		})
	}
}

func TestBuildRestore_LaterBuildReplacesEarlier(t *testing.T) {
	_, snapshot := clusterWithSnapshot(t)
	s := openTestState(t, StateConfig{})
	first := stageSnapshot(t, s, snapshot)
	if err := s.BuildRestore(t.Context(), first); err != nil {
		t.Fatal(err)
	}
	second := *first
	second.ID = "y"
	inOneEntry(t, s, func(b *Batch) {
		for i := range first.Pieces {
			rec, _, err := b.Get(StageKey("x", i))
			if err != nil {
				t.Fatal(err)
			}
			b.Delete(StageKey("x", i))
			b.Put(command.Record{Key: StageKey("y", i), Value: rec.Value, CreateRevision: b.NextRevision()})
		}
	})
	if err := s.BuildRestore(t.Context(), &second); err != nil {
		t.Fatal(err)
	}
	if _, err := restoreNow(t, s, first); !errors.Is(err, command.ErrSnapshotFile) {
		t.Errorf("the earlier one: %v", err)
	}
	if _, err := restoreNow(t, s, &second); err != nil || len(liveRecords(t, s)) != 51 {
		t.Errorf("the later one: %v", err)
	}
	awaitNoFiles(t, s)
}

// The node that coordinates a restore may stop and leave its pieces staged.
func TestBuildRestore_UnusedFileExpires(t *testing.T) {
	_, snapshot := clusterWithSnapshot(t)
	synctest.Test(t, func(t *testing.T) {
		s := openTestState(t, StateConfig{})
		c := stageSnapshot(t, s, snapshot)
		if err := s.BuildRestore(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		subdir := filepath.Join(s.cfg.Dir, datadir.ScratchDir)
		time.Sleep(prebuildTTL)
		if left, err := os.ReadDir(subdir); err != nil || len(left) != 1 {
			t.Errorf("before it is late there are %v, %v", left, err)
		}
		time.Sleep(time.Duration(c.Pieces+1) * time.Second)
		if left, err := os.ReadDir(subdir); err != nil || len(left) != 0 {
			t.Errorf("files are left: %v, %v", left, err)
		}
		if _, err := restoreNow(t, s, c); err != nil || len(liveRecords(t, s)) != 51 {
			t.Errorf("a late restore: %v", err)
		}
	})
}

// Close must remove the files of a running prebuild.
func TestBuildRestore_StopsOnClose(t *testing.T) {
	_, snapshot := clusterWithSnapshot(t)
	s := openTestState(t, StateConfig{})
	c := stageSnapshot(t, s, snapshot)
	built := make(chan error, 1)
	go func() { built <- s.BuildRestore(context.Background(), c) }()
	again := reopen(t, s)
	if err := <-built; err != nil && !errors.Is(err, command.ErrStopping) {
		t.Error(err)
	}
	if _, err := os.Stat(filepath.Join(s.cfg.Dir, datadir.ScratchDir)); !os.IsNotExist(err) {
		t.Errorf("files are left: %v", err)
	}
	if _, err := restoreNow(t, again, c); err != nil {
		t.Error(err)
	}
}
