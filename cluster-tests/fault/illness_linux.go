package fault

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/holdfast-db/holdfast/internal/testutil/faultfs"
)

// Befall has a disk show the illness from its next operation on, in place of the one
// before.
func (ill Illness) Befall(disk *faultfs.FS) error {
	if ill.Away {
		return rename(disk, "", away)
	}
	f := faultfs.Fault{At: disk.Ops() + 1, Forever: true}
	switch {
	case ill.NoSpace:
		f.Err = syscall.ENOSPC
	case ill.FailsOneSync:
		f.Only, f.Forever = faultfs.Fsync, false
	case ill.Tears:
		f.Only, f.Forever, f.Torn = faultfs.Write, false, 1
	case ill.Hangs:
		f.Hang = true
	case ill.Delay > 0:
		f.Delay = ill.Delay
	}
	disk.Fail(f)
	return nil
}

// Cure ends whatever has befallen a disk.
func Cure(disk *faultfs.FS) error {
	disk.Heal()
	if err := rename(disk, away, ""); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// rename changes what the name of a member's data directory ends with, durably: the storage
// comes and goes, and a loss of power does not change that.
func rename(disk *faultfs.FS, from, to string) error {
	data := filepath.Join(disk.Path(), "data")
	if err := os.Rename(data+from, data+to); err != nil {
		return err
	}
	root, err := os.Open(disk.Path())
	if err != nil {
		return err
	}
	return errors.Join(root.Sync(), root.Close())
}

// away is what a data directory's name ends with while it is not there.
const away = ".away"
