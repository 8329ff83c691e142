package marker

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/holdfast-db/holdfast/internal/testutil/faultfs"
)

// A failed sync lets the kernel drop the written pages. The process may be killed at any time
// afterwards, so the marker cannot wait for Close to write them again.
func TestSync_RestoresSlotAfterFailure(t *testing.T) {
	for name, fail := range map[string]func(*faultfs.FS, *File){
		"one sync fails": func(disk *faultfs.FS, m *File) {
			disk.Fail(faultfs.Fault{At: disk.Ops() + 1, Only: faultfs.Fsync})
			_ = m.Sync()
		},
		"the sync in Close fails": func(disk *faultfs.FS, m *File) {
			disk.Fail(faultfs.Fault{At: disk.Ops() + 1, Only: faultfs.Fsync})
			_ = m.Close(false)
		},
		"the disk fails and recovers": func(disk *faultfs.FS, m *File) {
			disk.Fail(faultfs.Fault{At: disk.Ops() + 1, Forever: true})
			_, _ = m.Sync(), m.Sync()
			disk.Heal()
			_ = m.Sync()
		},
	} {
		t.Run(name, func(t *testing.T) {
			disk := faultfs.Mount(t)
			m, _, _, err := Open(filepath.Join(disk.Path(), "marker"), "boot", 0)
			if err != nil {
				t.Fatal(err)
			}
			defer m.Abandon()
			if err := m.SetIndex(7); err != nil {
				t.Fatal(err)
			}
			fail(disk, m)
			f, err := os.Open(filepath.Join(disk.Copy().Path(), "marker"))
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			if slot, _, _ := Read(f); slot.Index != 7 {
				t.Errorf("after a crash, the marker is at %d; want 7", slot.Index)
			}
		})
	}
}
