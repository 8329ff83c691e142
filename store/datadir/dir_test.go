package datadir

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/hashicorp/raft-wal/metadb"
	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/storetest"
	"github.com/holdfast-db/holdfast/store/raftlog"
	"github.com/holdfast-db/holdfast/store/raftlog/logtest"
)

// testSegment keeps segment files small, so that a test can fill several.
const testSegment = 64 << 10

func openTestDir(t testing.TB, path string) *Dir {
	t.Helper()
	id, ok, err := Inspect(path)
	if err != nil {
		t.Fatal(err)
	}
	if !ok {
		id = NewIdentity("n1", "home")
	}
	d, err := Open(path, id, nil)
	if err != nil {
		t.Fatal(err)
	}
	d.SegmentBytes = testSegment
	t.Cleanup(func() { d.Close() })
	return d
}

func openTestLogs(t testing.TB, d *Dir, kind string) *raftlog.Logs {
	t.Helper()
	l, err := d.OpenLogs(kind)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

// testStateFile creates a bbolt file of several pages under the state file's name.
func testStateFile(t testing.TB, dir string) {
	t.Helper()
	db, err := bbolt.Open(filepath.Join(dir, StateFile), 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	err = db.Update(func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucketIfNotExists([]byte("b"))
		if err != nil {
			return err
		}
		for i := range 200 {
			if err := b.Put(fmt.Appendf(nil, "key%04d", i), make([]byte, 500)); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// wholeDir creates the directory of a node that has run. It has a state file, a marker, a stable
// store and a log of several segments.
func wholeDir(t testing.TB, kind string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "data")
	d := openTestDir(t, path)
	testStateFile(t, path)
	if err := os.WriteFile(filepath.Join(path, MarkerFile), []byte("marker"), 0o600); err != nil {
		t.Fatal(err)
	}
	l := openTestLogs(t, d, kind)
	logtest.Append(t, l.Log, 1, 300, 1000)
	if err := l.Stable.SetUint64([]byte(raftlog.CurrentTermKey), 3); err != nil {
		t.Fatal(err)
	}
	if err := d.SetCluster("c1", 1); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(l.Close(), d.Close()); err != nil {
		t.Fatal(err)
	}
	return path
}

func cut(t testing.TB, path string, size int64) {
	t.Helper()
	if err := os.Truncate(path, size); err != nil {
		t.Fatal(err)
	}
}

func segments(t testing.TB, dir string) []string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, raftlog.WALDir, "*.wal"))
	if err != nil || len(names) < 3 {
		t.Fatalf("segments %v, %v: the test needs three", names, err)
	}
	return names
}

func TestOpen_RejectsBadDirectoryAndChangesNothing(t *testing.T) {
	in := filepath.Join
	rewriteIdentity := func(t testing.TB, d string, change func(*Identity)) {
		id, err := ReadIdentity(d)
		if err != nil {
			t.Fatal(err)
		}
		change(&id)
		b, err := encodeIdentity(id)
		if err != nil {
			t.Fatal(err)
		}
		storetest.Write(t, in(d, IdentityFile), b)
	}
	cases := []struct {
		name  string
		kind  string // log store; empty for a missing directory
		spoil func(t testing.TB, dir string) (path string)
		cause string
	}{
		{"no path is given", "", func(testing.TB, string) string { return "" }, "no data directory given"},
		{"it is a file", "", func(t testing.TB, d string) string { storetest.Write(t, d, nil); return d }, "is not a directory"},
		{"it lies under a file", "", func(t testing.TB, d string) string { storetest.Write(t, d, nil); return in(d, "x") }, "has a parent that is not a directory"},
		{"it lies deep under a file", "", func(t testing.TB, d string) string { storetest.Write(t, d, nil); return in(d, "x", "y") }, "has a parent that is not a directory"},
		{"it is somebody else's", "", func(t testing.TB, d string) string {
			os.Mkdir(d, 0o700)
			storetest.Write(t, in(d, "thesis.tex"), []byte("x"))
			return d
		}, "does not belong to Holdfast: it contains thesis.tex"},

		{"the identity was not copied", raftlog.WAL, func(t testing.TB, d string) string { storetest.Remove(t, in(d, IdentityFile)); return d }, "no identity.json, so it is an incomplete copy"},
		{"only the state was copied", "", func(t testing.TB, d string) string { os.Mkdir(d, 0o700); testStateFile(t, d); return d }, "contains state.db but no identity.json"},
		{"the identity is cut short", raftlog.WAL, func(t testing.TB, d string) string { cut(t, in(d, IdentityFile), 40); return d }, "has a corrupt identity.json"},
		{"the identity is empty", raftlog.WAL, func(t testing.TB, d string) string { cut(t, in(d, IdentityFile), 0); return d }, "has a corrupt identity.json"},
		{"the identity was edited", raftlog.WAL, func(t testing.TB, d string) string {
			b, _ := os.ReadFile(in(d, IdentityFile))
			storetest.Write(t, in(d, IdentityFile), bytes.Replace(b, []byte(`"home"`), []byte(`"away"`), 1))
			return d
		}, "does not match its checksum"},
		{"a newer release wrote it", raftlog.WAL, func(t testing.TB, d string) string {
			rewriteIdentity(t, d, func(id *Identity) { id.Format = 7 })
			return d
		}, "it has format 7, and this version supports up to format 3"},
		{"the log store is unknown", raftlog.WAL, func(t testing.TB, d string) string {
			rewriteIdentity(t, d, func(id *Identity) { id.LogStore = "tape" })
			return d
		}, `log store "tape" is unknown`},

		{"the state was not copied", raftlog.WAL, func(t testing.TB, d string) string { storetest.Remove(t, in(d, StateFile)); return d }, "state.db is missing"},
		{"the state is cut short", raftlog.WAL, func(t testing.TB, d string) string { cut(t, in(d, StateFile), 40<<10); return d }, "state.db is truncated: it has 40960 bytes, expected at least"},
		{"the state is cut in its header", raftlog.WAL, func(t testing.TB, d string) string { cut(t, in(d, StateFile), 50); return d }, "state.db has no valid header"},
		{"the state is empty", raftlog.WAL, func(t testing.TB, d string) string { cut(t, in(d, StateFile), 0); return d }, "state.db is empty"},
		{"the state is a directory", raftlog.WAL, func(t testing.TB, d string) string {
			storetest.Remove(t, in(d, StateFile))
			os.Mkdir(in(d, StateFile), 0o700)
			return d
		}, "state.db is not a file"},
		{"the marker was not copied", raftlog.WAL, func(t testing.TB, d string) string { storetest.Remove(t, in(d, MarkerFile)); return d }, "marker is missing"},
		{"the marker is empty", raftlog.WAL, func(t testing.TB, d string) string { cut(t, in(d, MarkerFile), 0); return d }, "marker is empty"},
		{"the votes were not copied", raftlog.WAL, func(t testing.TB, d string) string { storetest.Remove(t, in(d, raftlog.StableFile)); return d }, "stable.db is missing"},
		{"the votes are cut short", raftlog.WAL, func(t testing.TB, d string) string { cut(t, in(d, raftlog.StableFile), 8<<10); return d }, "stable.db is truncated"},
		{"the votes are another node's", raftlog.WAL, func(t testing.TB, d string) string {
			b, err := os.ReadFile(in(wholeDir(t, raftlog.WAL), raftlog.StableFile))
			if err != nil {
				t.Fatal(err)
			}
			storetest.Write(t, in(d, raftlog.StableFile), b)
			return d
		}, "stable.db belongs to node n1-"},

		{"the wal was not copied", raftlog.WAL, func(t testing.TB, d string) string { storetest.Remove(t, in(d, raftlog.WALDir)); return d }, "log is missing"},
		{"the wal is a file", raftlog.WAL, func(t testing.TB, d string) string {
			storetest.Remove(t, in(d, raftlog.WALDir))
			storetest.Write(t, in(d, raftlog.WALDir), []byte("x"))
			return d
		}, "log is not a directory"},
		{"the wal lacks its table", raftlog.WAL, func(t testing.TB, d string) string {
			storetest.Remove(t, in(d, raftlog.WALDir, metadb.FileName))
			return d
		}, "log is missing its segment table, wal-meta.db"},
		{"the wal's table is cut short", raftlog.WAL, func(t testing.TB, d string) string { cut(t, in(d, raftlog.WALDir, metadb.FileName), 8<<10); return d }, "wal-meta.db is truncated"},
		{"the wal lacks its first segment", raftlog.WAL, func(t testing.TB, d string) string { storetest.Remove(t, segments(t, d)[0]); return d }, "log is missing segment 00000000000000000001-"},
		{"the wal lacks its last segment", raftlog.WAL, func(t testing.TB, d string) string {
			s := segments(t, d)
			storetest.Remove(t, s[len(s)-1])
			return d
		}, "log is missing segment"},
		{"the wal's first segment is cut short", raftlog.WAL, func(t testing.TB, d string) string { cut(t, segments(t, d)[0], 30<<10); return d }, "log has a truncated segment"},
		{"the wal's last segment is cut short", raftlog.WAL, func(t testing.TB, d string) string {
			s := segments(t, d)
			cut(t, s[len(s)-1], 30<<10)
			return d
		}, "log has a truncated segment"},
		{"a wal segment is another's", raftlog.WAL, func(t testing.TB, d string) string {
			s := segments(t, d)
			b, _ := os.ReadFile(s[1])
			storetest.Write(t, s[0], b)
			return d
		}, "log has a segment whose header does not match its name"},
		{"the boltdb log was not copied", raftlog.Bolt, func(t testing.TB, d string) string { storetest.Remove(t, in(d, raftlog.BoltFile)); return d }, "log.db is missing"},
		{"the boltdb log is cut short", raftlog.Bolt, func(t testing.TB, d string) string { cut(t, in(d, raftlog.BoltFile), 100<<10); return d }, "log.db is truncated"},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "data")
			if c.kind != "" {
				dir = wholeDir(t, c.kind)
			}
			path := c.spoil(t, dir)
			before := storetest.Tree(t, filepath.Dir(dir))
			_, _, err := Inspect(path)
			storetest.WantOneLine(t, err, c.cause)
			d, err := Open(path, NewIdentity("n1", "home"), nil)
			if d != nil {
				d.Close()
			}
			storetest.WantOneLine(t, err, c.cause)
			if after := storetest.Tree(t, filepath.Dir(dir)); after != before {
				t.Errorf("the directory was changed:\n%s\nto\n%s", before, after)
			}
		})
	}
}

func TestInspect_ChangesNothing(t *testing.T) {
	for _, kind := range []string{raftlog.WAL, raftlog.Bolt} {
		t.Run(kind, func(t *testing.T) {
			dir := wholeDir(t, kind)
			before := storetest.Tree(t, dir)
			id, ok, err := Inspect(dir)
			if err != nil || !ok {
				t.Fatal(ok, err)
			}
			if id.Name != "n1" || id.Site != "home" || id.LogStore != kind || id.ClusterID != "c1" || id.Starts != 1 || !id.HasState || !id.HasMarker {
				t.Errorf("identity %+v", id)
			}
			if after := storetest.Tree(t, dir); after != before {
				t.Errorf("the directory was changed:\n%s\nto\n%s", before, after)
			}
		})
	}
}

func TestOpen_RejectsOtherNodesDirectory(t *testing.T) {
	dir := wholeDir(t, raftlog.WAL)
	before := storetest.Tree(t, dir)
	_, err := Open(dir, NewIdentity("n2", "home"), nil)
	storetest.WantOneLine(t, err, "belongs to node n1-")
	if after := storetest.Tree(t, dir); after != before {
		t.Error("the directory was changed")
	}
}

func TestOpen_RejectsDirectoryInUse(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	d := openTestDir(t, dir)
	before := storetest.Tree(t, dir)
	_, err := Open(dir, d.Identity(), nil)
	storetest.WantOneLine(t, err, fmt.Sprintf("is in use by process %d", os.Getpid()))
	if after := storetest.Tree(t, dir); after != before {
		t.Error("the directory was changed")
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	openTestDir(t, dir)
}

func TestOpen_InitializesMissingOrEmptyDirectory(t *testing.T) {
	cases := []struct {
		name string
		make func(t *testing.T, base string) string
	}{
		{"absent", func(_ *testing.T, b string) string { return filepath.Join(b, "data") }},
		{"absent with its parents", func(_ *testing.T, b string) string { return filepath.Join(b, "a", "b", "data") }},
		{"empty", func(_ *testing.T, b string) string { return b }},
		{"a mount point", func(t *testing.T, b string) string {
			os.Mkdir(filepath.Join(b, "lost+found"), 0o700)
			return b
		}},
		{"left by a first start cut short", func(t *testing.T, b string) string {
			storetest.Write(t, filepath.Join(b, LockFile), []byte("1\n"))
			storetest.Write(t, filepath.Join(b, IdentityTmpFile), []byte(`{"crc`))
			return b
		}},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			base := t.TempDir()
			path := c.make(t, base)
			before := storetest.Tree(t, base)
			if _, ok, err := Inspect(path); ok || err != nil {
				t.Fatalf("Inspect: %v, %v", ok, err)
			}
			if after := storetest.Tree(t, base); after != before {
				t.Error("Inspect changed it")
			}
			d := openTestDir(t, path)
			if d.Identity().Starts != 1 {
				t.Errorf("starts %d", d.Identity().Starts)
			}
		})
	}
}

func TestOpen_CountsStartsAndKeepsID(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	var id string
	for n := uint64(1); n <= 3; n++ {
		d := openTestDir(t, path)
		if n == 1 {
			id = d.Identity().ID
		}
		got, ok, err := Inspect(path) // read the identity from disk while the directory is in use
		if err != nil || !ok || !reflect.DeepEqual(got, d.Identity()) || got.ID != id || got.Starts != n {
			t.Fatalf("start %d: %+v, %v, %v", n, got, ok, err)
		}
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestNewIdentity_IsUnique(t *testing.T) {
	a, b := NewIdentity("n1", "home"), NewIdentity("n1", "home")
	if a.ID == b.ID || !strings.HasPrefix(a.ID, "n1-") || len(a.ID) != len("n1-")+16 {
		t.Errorf("ids %s and %s", a.ID, b.ID)
	}
}

func TestSetCluster_RejectsOtherClusterAndOlderEpoch(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	d := openTestDir(t, path)
	steps := []struct {
		cluster string
		epoch   uint64
		want    error
	}{
		{"c1", 1, nil},
		{"c1", 1, nil},
		{"c2", 2, command.ErrWrongCluster},
		{"c1", 3, nil},
		{"c1", 2, command.ErrStaleEpoch},
	}
	for _, s := range steps {
		if err := d.SetCluster(s.cluster, s.epoch); !errors.Is(err, s.want) {
			t.Errorf("SetCluster(%s, %d): %v, want %v", s.cluster, s.epoch, err, s.want)
		}
	}
	if err := d.SetCluster("", 9); err == nil {
		t.Error("an empty cluster id was taken")
	}
	id, _, err := Inspect(path)
	if err != nil || id.ClusterID != "c1" || id.Epoch != 3 {
		t.Errorf("on disk: %+v, %v", id, err)
	}
}

func TestIdentity_IsOldOrNewAfterCrash(t *testing.T) {
	crash := errors.New("crash")
	for stop := 1; ; stop++ {
		path := filepath.Join(t.TempDir(), "data")
		d := openTestDir(t, path)
		if err := d.SetCluster("c1", 1); err != nil {
			t.Fatal(err)
		}
		n := 0
		d.hook = func(string) error {
			if n++; n == stop {
				return crash
			}
			return nil
		}
		err := d.SetCluster("c1", 2)
		d.Close()
		id, ok, ierr := Inspect(path)
		if ierr != nil || !ok || id.ClusterID != "c1" || id.Epoch < 1 || id.Epoch > 2 {
			t.Fatalf("crash at step %d: %+v, %v, %v", stop, id, ok, ierr)
		}
		if again := openTestDir(t, path); again.Identity().Starts != 2 {
			t.Fatalf("crash at step %d: starts %d", stop, again.Identity().Starts)
		}
		if err == nil {
			if id.Epoch != 2 || stop < 4 {
				t.Fatalf("epoch %d after %d steps", id.Epoch, stop-1)
			}
			return
		}
	}
}

// A state file that the first start did not finish does not count as lost data.
func TestOpen_IgnoresUnfinishedStateFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	d := openTestDir(t, path)
	storetest.Write(t, filepath.Join(path, StateFile), nil)
	d.Close()
	d = openTestDir(t, path)
	if d.Identity().HasState {
		t.Error("an empty file counts as a state")
	}
}

func FuzzIdentity(f *testing.F) {
	b, err := encodeIdentity(NewIdentity("n1", "home"))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Add([]byte(`{"crc32c":"","identity":null}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		id, err := decodeIdentity(b)
		if err != nil {
			return
		}
		again, err := encodeIdentity(id)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := decodeIdentity(again); err != nil || !reflect.DeepEqual(got, id) {
			t.Fatalf("%+v became %+v, %v", id, got, err)
		}
	})
}

func TestIdentity_IsPlainJSON(t *testing.T) {
	dir := wholeDir(t, raftlog.WAL)
	b, err := os.ReadFile(filepath.Join(dir, IdentityFile))
	if err != nil {
		t.Fatal(err)
	}
	var v struct {
		Identity struct{ Name, Site string }
	}
	if err := json.Unmarshal(b, &v); err != nil || v.Identity.Name != "n1" || v.Identity.Site != "home" {
		t.Errorf("%s: %v", b, err)
	}
}

// A child process that is being started briefly holds copies of all its parent's descriptors.
func TestClose_UnlocksDespiteInheritedDescriptor(t *testing.T) {
	path := t.TempDir()
	d := openTestDir(t, path)
	child, err := unix.Dup(int(d.lock.Fd()))
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(child)
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	openTestDir(t, path)
}

// A directory that disappears between Inspect and Open must not be recreated, so that its volume
// can be mounted there again.
func TestOpen_DoesNotRecreateVanishedDirectory(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	if err := openTestDir(t, path).Close(); err != nil {
		t.Fatal(err)
	}
	id, _, err := Inspect(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(path, path+".away"); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(path, id, nil); err == nil || !strings.Contains(err.Error(), "has disappeared") {
		t.Errorf("it is opened: %v", err)
	}
	if _, err := os.Stat(path); err == nil {
		t.Error("it was made")
	}
}

func TestInspect_AcceptsBallastFile(t *testing.T) {
	d := openTestDir(t, filepath.Join(t.TempDir(), "data"))
	d.Guard(disk.Limits{Reserve: 16 << 20})
	if _, err := os.Stat(filepath.Join(d.path, disk.BallastName)); err != nil {
		t.Fatal(err)
	}
	if id, ok, err := Inspect(d.path); err != nil || !ok || id.ID != d.Identity().ID {
		t.Errorf("a directory with a ballast: %v %v %v", id, ok, err)
	}
}

// An emptied directory can be used for a new member. A partly emptied one is rejected until
// FinishEmpty has run.
func TestEmpty_MustFinishBeforeDirectoryIsUsed(t *testing.T) {
	newDir := func() (string, *Dir) {
		path := filepath.Join(t.TempDir(), "n1")
		d, err := Open(path, NewIdentity("n1", "home"), nil)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{AsidePrefix + "x.jsonl", StateFile, "ballast"} {
			if err := os.WriteFile(filepath.Join(path, name), []byte("x"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		return path, d
	}
	path, d := newDir()
	if err := d.Empty(); err != nil {
		t.Fatal(err)
	}
	if _, ok, err := Inspect(path); ok || err != nil {
		t.Errorf("an emptied directory: %v, %v", ok, err)
	}
	if _, err := os.Stat(filepath.Join(path, AsidePrefix+"x.jsonl")); err != nil {
		t.Errorf("what was set aside: %v", err)
	}

	path, d = newDir()
	if err := d.change("the start of the reset", func(id *Identity) { id.Emptied = true }); err != nil {
		t.Fatal(err)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	if _, _, err := Inspect(path); err == nil || !strings.Contains(err.Error(), "holdfast rejoin") {
		t.Errorf("one that is being emptied: %v", err)
	}
	if done, err := FinishEmpty(path); !done || err != nil {
		t.Errorf("the rest: %v, %v", done, err)
	}
	if _, ok, err := Inspect(path); ok || err != nil {
		t.Errorf("after the rest: %v, %v", ok, err)
	}
	if done, err := FinishEmpty(path); done || err != nil {
		t.Errorf("once more: %v, %v", done, err)
	}

	// EmptyOutdated finishes the job only if the node itself started it.
	for _, outdated := range []*nodestatus.Outdated{nil, {Why: "it went back"}} {
		path, d = newDir()
		if err := d.change("the start of the reset", func(id *Identity) { id.Emptied, id.Outdated = true, outdated }); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(d.Close(), EmptyOutdated(path)); err != nil {
			t.Fatal(err)
		}
		if _, _, err := Inspect(path); (err == nil) != (outdated != nil) {
			t.Errorf("outdated %v: %v", outdated, err)
		}
	}
}

func TestReadIdentity_OpensTheSampleOfFormat3(t *testing.T) {
	id, err := ReadIdentity("testdata/format-3")
	if err != nil || id.Format != ACLFormat || id.ACLs != command.ACLsRequired || id.Name != "n1" {
		t.Errorf("got %+v, %v", id, err)
	}
}
