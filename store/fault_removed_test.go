package store

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/raftlog"
	"github.com/holdfast-db/holdfast/store/raftlog/logtest"
)

// Data written to a removed file is lost at the next start. Writes must therefore fail once two
// periodic disk checks have found the file missing. Files that the node itself replaces or deletes
// must not cause a failure.
func TestDataDir_WritesFailAfterFilesAreRemoved(t *testing.T) {
	for what, remove := range map[string]func(path string) error{
		"nothing":    func(string) error { return nil },
		"all":        os.RemoveAll,
		"the log":    func(path string) error { return os.RemoveAll(filepath.Join(path, raftlog.WALDir)) },
		"the vote":   func(path string) error { return os.Remove(filepath.Join(path, raftlog.StableFile)) },
		"the state":  func(path string) error { return os.Remove(filepath.Join(path, datadir.StateFile)) },
		"its parent": func(path string) error { return os.Rename(filepath.Dir(path), filepath.Dir(path)+".away") },
		"for another": func(path string) error {
			return errors.Join(os.Rename(path, path+".away"), os.Mkdir(path, datadir.DirMode))
		},
		"a file's place": func(path string) error { return replaceBy(filepath.Join(path, datadir.MarkerFile)) },
	} {
		path := filepath.Join(t.TempDir(), "storage", "data")
		d := openTestDir(t, path)
		d.SegmentBytes = raftlog.MinSegmentBytes
		d.Disk().WatchPath(d.Path())
		s, err := OpenState(StateConfig{Dir: path, Disk: d.Disk()})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		l := openTestLogs(t, d, raftlog.WAL)
		for i := uint64(1); i <= 40; i++ { // fill several segments, so that some can be deleted
			if err := l.Log.StoreLogs([]*raft.Log{logtest.Entry(i, 1, 100<<10)}); err != nil {
				t.Fatal(err)
			}
		}
		if err := l.Log.DeleteRange(1, 30); err != nil {
			t.Fatal(err)
		}
		if err := remove(path); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			d.Disk().Check()
		}
		err = l.Log.StoreLogs([]*raft.Log{logtest.Entry(41, 1, 10)})
		if gone := errors.Is(err, disk.ErrMoved); gone != (what != "nothing") {
			t.Errorf("%s was removed: %v", what, err)
		}
	}
}

// replaceBy replaces the file at path with a new, empty file.
func replaceBy(path string) error {
	return errors.Join(os.Remove(path), os.WriteFile(path, nil, datadir.FileMode))
}
