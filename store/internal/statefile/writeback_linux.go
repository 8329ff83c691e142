package statefile

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// pushToDisk waits for any earlier writeback of f and then starts writing its dirty pages, without
// waiting for them. It makes nothing durable. Unlike a sync, it does not commit the file system's
// journal, which would delay writes to other files.
func pushToDisk(f *os.File) error {
	err := unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WAIT_BEFORE|unix.SYNC_FILE_RANGE_WRITE)
	if errors.Is(err, unix.ENOSYS) {
		return f.Sync()
	}
	return err
}
