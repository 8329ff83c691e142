package marker

import (
	"cmp"
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/nofollow"
	"github.com/holdfast-db/holdfast/internal/util/sumfile"
)

// Idle records for how long the cluster has served since a log entry. Index, Stamp and Wall identify
// that entry, so that the record cannot be applied to another history.
type Idle struct {
	Index uint64
	Stamp command.Stamp
	Wall  int64
	Time  time.Duration
}

const (
	idleSize   = 4 * 8
	sectorSize = 512
)

// IdleFile stores an Idle and its checksum in one sector. It bypasses the page cache where it can,
// because that would write a whole page each time.
type IdleFile struct {
	// Loaded is the record that the previous process left, or zero.
	Loaded Idle

	path   string
	sector []byte // allocated by itself, which aligns it for direct I/O
}

// LoadIdle reads the file at path, which may be missing or corrupt.
func LoadIdle(path string) *IdleFile {
	f := &IdleFile{path: path, sector: make([]byte, sectorSize)}
	b, _ := os.ReadFile(path) // without the record, keys only expire later
	if _, err := sumfile.Trailing.OpenFirst(b, idleSize+sumfile.SumSize); err == nil && len(b) == sectorSize {
		_, _ = binary.Decode(b, binary.BigEndian, &f.Loaded) // b is long enough
	}
	return f
}

// Save durably replaces the record. It is not safe for concurrent use.
func (f *IdleFile) Save(idle Idle) error {
	_, _ = binary.Encode(f.sector, binary.BigEndian, idle) // the sector is long enough
	copy(f.sector, sumfile.Trailing.Seal(f.sector[:idleSize]))
	err := f.write(directIO)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return cmp.Or(f.write(os.O_CREATE), atomicfile.Sync(filepath.Dir(f.path)))
	case errors.Is(err, syscall.EINVAL): // there is no direct I/O, or sectors are larger
		return f.write(0)
	}
	return err
}

func (f *IdleFile) write(flags int) error {
	file, err := nofollow.OpenFile(f.path, os.O_WRONLY|flags, 0o600)
	if err != nil {
		return err
	}
	if _, err = file.WriteAt(f.sector, 0); err == nil {
		err = syncData(file)
	}
	return cmp.Or(err, file.Close())
}
