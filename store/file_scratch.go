package store

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/disk"
)

// Scratch returns the location for temporary files in the data directory. Each file may use half of
// the space that the node can spare.
func (s *State) Scratch() (disk.Scratch, error) {
	subdir := filepath.Join(s.cfg.Dir, datadir.ScratchDir)
	if err := makeSubdir(subdir); err != nil {
		return disk.Scratch{}, err
	}
	free, err := disk.Free(subdir)
	return disk.Scratch{Dir: subdir, Room: max((int64(free)-2*int64(s.cfg.Disk.Reserve()))/2, 1)}, err
}

// makeSubdir creates a subdirectory of the data directory unless it exists. It never creates
// parents. If the data directory's volume has been unmounted, recreating the data directory would
// get in the way of mounting the volume again.
func makeSubdir(path string) error {
	if err := os.Mkdir(path, datadir.DirMode); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}
