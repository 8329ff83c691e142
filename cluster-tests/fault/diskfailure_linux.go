package fault

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/holdfast-db/holdfast/internal/testutil/faultfs"
)

// Inject makes a disk show the failure from its next operation on. It replaces any earlier failure.
func (failure DiskFailure) Inject(disk *faultfs.FS) error {
	if failure.Away {
		return rename(disk, "", away)
	}
	f := faultfs.Fault{At: disk.Ops() + 1, Forever: true}
	switch {
	case failure.NoSpace:
		f.Err = syscall.ENOSPC
	case failure.FailsOneSync:
		f.Only, f.Forever = faultfs.Fsync, false
	case failure.Tears:
		f.Only, f.Forever, f.Torn = faultfs.Write, false, 1
	case failure.Hangs:
		f.Hang = true
	case failure.Delay > 0:
		f.Delay = failure.Delay
	}
	disk.Fail(f)
	return nil
}

// HealDisk makes a failed disk work again.
func HealDisk(disk *faultfs.FS) error {
	disk.Heal()
	if err := rename(disk, away, ""); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// rename changes the suffix of the data directory's name, to simulate storage that disappears and
// returns. It syncs the change, because a power loss must not undo it.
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

// away is the suffix that hides a data directory while its storage is unavailable.
const away = ".away"
