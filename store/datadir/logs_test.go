package datadir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/metadb"

	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/internal/storetest"
	"github.com/holdfast-db/holdfast/store/raftlog"
	"github.com/holdfast-db/holdfast/store/raftlog/logtest"
)

var conversions = []struct{ from, to string }{
	{raftlog.WAL, raftlog.Bolt},
	{raftlog.Bolt, raftlog.WAL},
}

// convertible creates a directory with a vote and a log of the given kind. The log has entries 501
// to 1600, as after a Raft snapshot.
func convertible(t *testing.T, kind string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "data")
	d := openTestDir(t, path)
	l := openTestLogs(t, d, kind)
	logtest.Append(t, l.Log, 1, 1600, 100)
	if err := l.Log.DeleteRange(1, 500); err != nil {
		t.Fatal(err)
	}
	l.Stable.SetUint64([]byte(raftlog.LastVoteTermKey), 5)
	l.Stable.Set([]byte(raftlog.LastVoteCandKey), []byte("n1"))
	if err := errors.Join(l.Close(), d.Close()); err != nil {
		t.Fatal(err)
	}
	return path
}

// wantConvertible opens the directory with the given kind of log and checks that the entries and
// the vote are intact.
func wantConvertible(t *testing.T, path, kind string) {
	t.Helper()
	d := openTestDir(t, path)
	l := openTestLogs(t, d, kind)
	logtest.WantBounds(t, l.Log, 501, 1600)
	for i := uint64(501); i <= 1600; i++ {
		logtest.WantEntry(t, l.Log, i, 1, 100)
	}
	if v, err := l.Stable.Get([]byte(raftlog.LastVoteCandKey)); string(v) != "n1" || err != nil {
		t.Fatalf("vote %q, %v", v, err)
	}
	for range 3 {
		d.disk.Check() // the removal of the other log must not count as a failure
	}
	logtest.Append(t, l.Log, 1601, 1601, 100)
	if err := l.Log.DeleteRange(1601, 1601); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(l.Close(), d.Close()); err != nil {
		t.Fatal(err)
	}
	id, ok, err := Inspect(path)
	if err != nil || !ok || id.LogStore != kind {
		t.Fatalf("identity %+v, %v, %v; want log store %s", id, ok, err, kind)
	}
	if _, err := os.Stat(filepath.Join(path, raftlog.PathOf(raftlog.Other(kind)))); !errors.Is(err, os.ErrNotExist) {
		t.Fatalf("the other log is still there: %v", err)
	}
}

func TestOpenLogs_ConvertsToTheOtherStore(t *testing.T) {
	for _, c := range conversions {
		t.Run(c.from+" to "+c.to, func(t *testing.T) {
			path := convertible(t, c.from)
			wantConvertible(t, path, c.to)
			wantConvertible(t, path, c.to)
			wantConvertible(t, path, c.from)
		})
	}
}

func TestOpenLogs_ConvertsEmptyLog(t *testing.T) {
	for _, c := range conversions {
		t.Run(c.from+" to "+c.to, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "data")
			for _, kind := range []string{c.from, c.to} {
				d := openTestDir(t, path)
				l := openTestLogs(t, d, kind)
				logtest.WantBounds(t, l.Log, 0, 0)
				if err := errors.Join(l.Close(), d.Close()); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

// The test stops the conversion after each step in turn, and then opens the directory with each
// kind of log.
func TestOpenLogs_ConversionSurvivesCrashAtAnyStep(t *testing.T) {
	long.Skip(t)
	crash := errors.New("crash")
	for _, c := range conversions {
		for _, then := range []string{c.from, c.to} {
			t.Run(fmt.Sprintf("%s to %s, then %s", c.from, c.to, then), func(t *testing.T) {
				var steps []string
				source := convertible(t, c.from)
				for stop := 1; ; stop++ {
					path := filepath.Join(t.TempDir(), "data")
					if err := os.CopyFS(path, os.DirFS(source)); err != nil {
						t.Fatal(err)
					}
					d := openTestDir(t, path)
					steps = steps[:0]
					d.hook = func(step string) error {
						if steps = append(steps, step); len(steps) == stop {
							return crash
						}
						return nil
					}
					l, err := d.OpenLogs(c.to)
					if err == nil {
						l.Close()
					} else if !errors.Is(err, crash) {
						t.Fatal(err)
					}
					d.Close()
					if _, ok, err := Inspect(path); !ok || err != nil {
						t.Fatalf("stopped after %q: %v, %v", steps, ok, err)
					}
					// A second crash at the same point must not matter either.
					if stop%2 == 0 && err != nil {
						d = openTestDir(t, path)
						n := 0
						d.hook = func(string) error {
							if n++; n == stop {
								return crash
							}
							return nil
						}
						if l, err := d.OpenLogs(c.to); err == nil {
							l.Close()
						}
						d.Close()
					}
					wantConvertible(t, path, then)
					if err == nil {
						break
					}
				}
				want := []string{"create " + c.to, "copy batch", "copy batch", "copy batch", "verify",
					"create identity.json.tmp", "write identity.json.tmp", "rename identity.json.tmp", "switch", "remove " + c.from}
				if !slices.Equal(steps, want) {
					t.Errorf("steps %q, want %q", steps, want)
				}
			})
		}
	}
}

// A restored Raft snapshot leaves a gap in a boltdb log. The entries before the gap are useless.
func TestOpenLogs_ConvertsOnlyEntriesAfterLastGap(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	d := openTestDir(t, path)
	l := openTestLogs(t, d, raftlog.Bolt)
	logtest.Append(t, l.Log, 1, 50, 100)
	logtest.Append(t, l.Log, 90, 95, 100)
	logtest.Append(t, l.Log, 101, 200, 100)
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	l = openTestLogs(t, d, raftlog.WAL)
	logtest.WantBounds(t, l.Log, 101, 200)
	logtest.WantEntry(t, l.Log, 101, 1, 100)
}

func TestOpenLogs_DoesNotConvertCorruptLog(t *testing.T) {
	path := convertible(t, raftlog.WAL)
	names := segments(t, path)
	b, err := os.ReadFile(names[1])
	if err != nil {
		t.Fatal(err)
	}
	for i := 1 << 10; i < 16<<10; i++ { // corrupt some frames in the middle
		b[i] = 0xff
	}
	storetest.Write(t, names[1], b)
	d := openTestDir(t, path)
	_, err = d.OpenLogs(raftlog.Bolt)
	storetest.WantOneLine(t, err, "convert the Raft log from wal to boltdb")
	if got := d.Identity().LogStore; got != raftlog.WAL {
		t.Errorf("the log counts as %s", got)
	}
	l := openTestLogs(t, d, raftlog.WAL)
	logtest.WantBounds(t, l.Log, 501, 1600)
}

func TestOpenLogs_RejectsUnknownStore(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	d := openTestDir(t, path)
	before := storetest.Tree(t, path)
	_, err := d.OpenLogs("tape")
	storetest.WantOneLine(t, err, `unknown log store "tape"`)
	if storetest.Tree(t, path) != before {
		t.Error("the directory was changed")
	}
}

func TestOpenLogs_RejectsSecondOpen(t *testing.T) {
	d := openTestDir(t, filepath.Join(t.TempDir(), "data"))
	l := openTestLogs(t, d, raftlog.WAL)
	if _, err := d.OpenLogs(raftlog.WAL); err == nil {
		t.Error("opened twice")
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	l = openTestLogs(t, d, raftlog.WAL)
	if err := errors.Join(l.Close(), l.Close(), d.Close(), d.Close()); err != nil {
		t.Error(err)
	}
	if _, err := d.OpenLogs(raftlog.WAL); !errors.Is(err, os.ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
	var _ raft.LogStore = l.Log
}

func TestOpenLogs_RejectsCorruptLogWithRemedy(t *testing.T) {
	for _, c := range []struct{ kind, part, file string }{
		{raftlog.WAL, raftlog.StableFile, raftlog.StableFile},
		{raftlog.WAL, raftlog.WALDir, filepath.Join(raftlog.WALDir, metadb.FileName)},
		{raftlog.Bolt, raftlog.BoltFile, raftlog.BoltFile},
	} {
		path := wholeDir(t, c.kind)
		d := openTestDir(t, path)
		name := filepath.Join(path, c.file)
		b, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for i := 2 * os.Getpagesize(); i < len(b); i++ { // corrupt everything except the header
			b[i] = 0xff
		}
		storetest.Write(t, name, b)
		_, err = d.OpenLogs(c.kind)
		storetest.WantOneLine(t, err, c.part+" cannot be opened")
	}
}
