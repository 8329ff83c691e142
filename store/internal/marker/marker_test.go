package marker

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

func TestOpen_FindsLastValidSlot(t *testing.T) {
	const boot = "this"
	for name, c := range map[string]struct {
		end   func(t *testing.T, path string, m *File) // simulates how the process ends
		index uint64
		found bool
	}{
		"orderly stop": {func(t *testing.T, _ string, m *File) {
			if err := m.Close(true); err != nil {
				t.Fatal(err)
			}
		}, 7, true},
		"crash": {func(t *testing.T, _ string, m *File) { m.file.Close() }, 7, true},
		"last slot torn": {func(t *testing.T, _ string, m *File) {
			if _, err := m.file.WriteAt([]byte("torn"), int64(m.slot.Seq%2)*slotSpacing+20); err != nil {
				t.Fatal(err)
			}
		}, 6, true},
		"file cut": {func(t *testing.T, path string, m *File) {
			if err := os.Truncate(path, 10); err != nil {
				t.Fatal(err)
			}
		}, 0, false},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "marker")
			m, _, found, err := Open(path, boot, 0)
			if err != nil || found {
				t.Fatalf("new marker: %v, %v", found, err)
			}
			for i := range uint64(7) {
				if err := m.SetIndex(i + 1); err != nil {
					t.Fatal(err)
				}
			}
			c.end(t, path, m)
			_, last, found, err := Open(path, boot, 0)
			if err != nil || found != c.found || last.Index != c.index {
				t.Errorf("found %v at %d, %v; want %v at %d", found, last.Index, err, c.found, c.index)
			}
			if found && (last.Boot != boot || last.Clean != (name == "orderly stop")) {
				t.Errorf("slot %+v", last)
			}
		})
	}
}

func TestSyncDue_DefersOnlyALaterWallTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, _, _, err := Open(filepath.Join(t.TempDir(), "marker"), "boot", 0)
		if err != nil {
			t.Fatal(err)
		}
		defer m.Abandon()
		check := func(what string, err error, want bool) {
			if got := m.SyncDue(); err != nil || got != want || (got && m.Sync() != nil) {
				t.Fatalf("after %s, a sync is due: %v, want %v; error %v", what, got, want, err)
			}
		}
		check("an index", m.SetIndex(1), true)
		check("the first time", m.SetWall(10), true)
		check("an earlier time", m.SetWall(5), true)
		check("another index", m.SetIndex(2), true)
		check("a later time", m.SetWall(20), false)
		time.Sleep(wallSyncPeriod)
		check("a period", nil, true)
		time.Sleep(wallSyncPeriod)
		check("a period without writes", nil, false)
	})
}

func TestOpen_DoesNotWriteThroughALink(t *testing.T) {
	path, other := filepath.Join(t.TempDir(), "marker"), filepath.Join(t.TempDir(), "other")
	if err := os.Symlink(other, path); err != nil {
		t.Fatal(err)
	}
	if m, _, _, err := Open(path, "boot", 0); err == nil {
		_ = m.Close(true)
	}
	if _, err := os.Stat(other); err == nil {
		t.Error("the link was followed")
	}
}
