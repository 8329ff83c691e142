package raftlog

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/raftlog/logtest"
)

// testSegment is a small segment size, so that a test can fill several segments.
const testSegment = 64 << 10

// A testDir is a data directory for Open. It stores the kind of its log in a file, as a node's
// identity file does.
type testDir struct {
	path       string
	walSegment int
	disk       *disk.Disk
	recorded   string
}

func openTestDir(t testing.TB, path string) *testDir {
	t.Helper()
	if err := os.MkdirAll(path, 0o700); err != nil {
		t.Fatal(err)
	}
	d := &testDir{path: path, walSegment: testSegment, disk: disk.New(path, hclog.NewNullLogger(), nil)}
	if kind, err := os.ReadFile(d.kindFile()); err == nil {
		d.recorded = string(kind)
	}
	return d
}

func (d *testDir) kindFile() string { return filepath.Join(d.path, "kind") }

func (d *testDir) config(kind string) *Config {
	return &Config{
		Dir: d.path, Kind: kind, Recorded: d.recorded, SegmentBytes: d.walSegment, Disk: d.disk, Log: hclog.NewNullLogger(),
		Record: func(kind string) error {
			d.recorded = kind
			return os.WriteFile(d.kindFile(), []byte(kind), 0o600)
		},
	}
}

func (d *testDir) OpenLogs(kind string) (*Logs, error) { return Open(*d.config(kind)) }

func openTestLogs(t testing.TB, d *testDir, kind string) *Logs {
	t.Helper()
	l, err := d.OpenLogs(kind)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

// wantError checks that err is a single line that contains cause.
func wantError(t testing.TB, err error, cause string) {
	t.Helper()
	if err == nil || strings.Contains(err.Error(), "\n") || !strings.Contains(err.Error(), cause) {
		t.Errorf("error %v: want one line with %q", err, cause)
	}
}

func write(t testing.TB, path string, data []byte) {
	t.Helper()
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
}

func segments(t testing.TB, dir string) []string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, WALDir, "*.wal"))
	if err != nil || len(names) < 3 {
		t.Fatalf("segments %v, %v: the test needs three", names, err)
	}
	return names
}

// wholeLog creates a data directory with a stored term and a log of several segments, and returns
// its path.
func wholeLog(t testing.TB, kind string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "data")
	l := openTestLogs(t, openTestDir(t, path), kind)
	logtest.Append(t, l.Log, 1, 300, 1000)
	if err := l.Stable.SetUint64([]byte(CurrentTermKey), 3); err != nil {
		t.Fatal(err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	return path
}

func remove(t testing.TB, path string) {
	t.Helper()
	if err := os.RemoveAll(path); err != nil {
		t.Fatal(err)
	}
}
