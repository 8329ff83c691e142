package disk

import (
	"io"
	"os"

	"github.com/holdfast-db/holdfast/command"
)

// Scratch is a location for temporary files. The zero value uses the system's temporary directory
// and has no size limit.
type Scratch struct {
	Dir string
	// Room, if positive, limits the size of each file in bytes.
	Room int64
}

// TempFile is a temporary file that is deleted when it is closed.
type TempFile struct {
	file       *os.File
	size, room int64
}

// Create makes a temporary file.
func (s Scratch) Create() (*TempFile, error) {
	f, err := CreateUnlinked(s.Dir)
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

// Reader returns a reader for the data written so far.
func (f *TempFile) Reader() *io.SectionReader { return io.NewSectionReader(f.file, 0, f.size) }

// Close removes the file.
func (f *TempFile) Close() { _ = f.file.Close() }

// CreateUnlinked creates a temporary file without a name, so that its space is freed when it is
// closed.
func CreateUnlinked(subdir string) (*os.File, error) {
	f, err := os.CreateTemp(subdir, "holdfast-*")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		_ = f.Close()
		return nil, err
	}
	return f, nil
}
