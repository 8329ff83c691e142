package store

import (
	"io"
	"os"
	"path/filepath"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/disk"
)

// Scratch is a place for temporary files. The zero value is the system's, without a bound.
type Scratch struct {
	Dir string
	// Room bounds the size of a file, when positive.
	Room int64
}

// Scratch is the place in the data directory. A file there leaves the node half of what it can spare.
func (s *State) Scratch() (Scratch, error) {
	folder := filepath.Join(s.cfg.Dir, archivesName)
	if err := makeFolder(folder); err != nil {
		return Scratch{}, err
	}
	free, err := disk.Free(folder)
	return Scratch{Dir: folder, Room: max((int64(free)-2*int64(s.cfg.Disk.Reserve()))/2, 1)}, err
}

// TempFile is a file that is gone when it is closed.
type TempFile struct {
	file       *os.File
	size, room int64
}

// Create makes a temporary file.
func (s Scratch) Create() (*TempFile, error) {
	f, err := nameless(s.Dir)
	if err != nil {
		return nil, err
	}
	return &TempFile{file: f, room: s.Room}, nil
}

// Write appends to the file.
func (f *TempFile) Write(b []byte) (int, error) {
	if f.room > 0 && f.size+int64(len(b)) > f.room {
		return 0, command.ErrDiskFull.With("a temporary file would take more than the %d MiB that this node can spare", f.room>>20)
	}
	n, err := f.file.Write(b)
	f.size += int64(n)
	return n, err
}

// Reader reads what was written so far.
func (f *TempFile) Reader() *io.SectionReader { return io.NewSectionReader(f.file, 0, f.size) }

// Close removes the file.
func (f *TempFile) Close() { _ = f.file.Close() }
