package raftlog

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// dataEnd returns the offset at which the last written region of f ends, skipping holes, or from if
// nothing was written at or after from. If the file system cannot report holes, the whole file
// counts as written.
func dataEnd(f *os.File, from int64) (int64, error) {
	end := from
	for {
		data, err := f.Seek(end, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			return end, nil
		}
		if err != nil {
			return sizeFrom(f, from)
		}
		if end, err = f.Seek(data, unix.SEEK_HOLE); err != nil {
			return sizeFrom(f, from)
		}
	}
}
