package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/store/boltfile"
	"github.com/holdfast-db/holdfast/store/internal/storetest"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// stage stages a replacement of the directory at path for a new node. The state cannot be completed
// if failure is not nil.
func stage(t *testing.T, path string, failure error) Identity {
	t.Helper()
	d, err := OpenReadOnly(path, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	id := NewIdentity("n1", "shop")
	if err := d.StageReplacement(id, func(dir string) (uint64, error) {
		testStateFile(t, dir)
		storetest.Write(t, filepath.Join(dir, MarkerFile), []byte("new marker"))
		return 2, failure
	}); !errors.Is(err, failure) {
		t.Fatal(err)
	}
	return id
}

func TestFinishReplacement_ContinuesAfterCrashAtAnyStep(t *testing.T) {
	crash := errors.New("crash")
	for crashAt, finished := 1, false; !finished; crashAt++ {
		path, steps := wholeDir(t, raftlog.WAL), 0
		id := stage(t, path, nil)
		finished = finishReplacement(path, func(string) error {
			if steps++; steps == crashAt {
				return crash
			}
			return nil
		}) == nil
		if err := boltfile.Check(filepath.Join(path, StateFile)); err != nil {
			t.Errorf("step %d leaves no state file: %v", crashAt, err)
		}
		if err := FinishReplacement(path); err != nil {
			t.Fatal(err)
		}
		got, ok, err := Inspect(path)
		marker, _ := os.ReadFile(filepath.Join(path, MarkerFile))
		if names, _ := List(path); !ok || got.ID != id.ID || got.Epoch != 2 || string(marker) != "new marker" || len(names) != 4 {
			t.Errorf("after step %d: identity %+v, marker %q, files %v, %v", crashAt, got, marker, names, err)
		}
	}
}

func TestFinishReplacement_KeepsDataIfReplacementIsIncomplete(t *testing.T) {
	path := wholeDir(t, raftlog.WAL)
	old, _, _ := Inspect(path)
	stage(t, path, errors.New("the link is down"))
	staged := filepath.Join(path, ReplacementDir)
	if err := os.Mkdir(staged, DirMode); err != nil { // as a crash during the transfer leaves it
		t.Fatal(err)
	}
	testStateFile(t, staged)
	if err := FinishReplacement(path); err != nil {
		t.Fatal(err)
	}
	got, ok, err := Inspect(path)
	if _, left := os.Stat(staged); !ok || got.ID != old.ID || left == nil {
		t.Errorf("identity %+v, %v; the replacement is left: %v", got, err, left == nil)
	}
}
