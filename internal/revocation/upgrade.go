package revocation

import (
	"bytes"
	"errors"
	"io/fs"
	"os"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/sumfile"
)

// An earlier version that could not write the file put one compressed slot in this range of File.FormerHost.
const (
	hostStart, hostEnd = 256, 4096
	maxHostRecord      = 64 << 10
)

func (f *File) readFormerHost() []byte {
	b, _ := os.ReadFile(f.FormerHost) // the checksum decides whether enough was read
	return b[min(len(b), hostStart):min(len(b), hostEnd)]
}

// orFormerHost returns the record in the former host, which is newer than the file's, or else its arguments.
func (f *File) orFormerHost(record []byte, err error) ([]byte, error) {
	slot := f.readFormerHost()
	if compressed, ok := decodeSlot(slot); ok {
		return bytesutil.Inflate(compressed, maxHostRecord)
	}
	if errors.Is(err, fs.ErrNotExist) && len(bytes.Trim(slot, "\x00")) > 0 {
		return nil, errNoIntactSlot
	}
	return record, err
}

func (f *File) clearFormerHost() error {
	if compressed, ok := decodeSlot(f.readFormerHost()); ok {
		return sumfile.Overwrite(f.FormerHost, make([]byte, slotHeader+len(compressed)), sumfile.Options{Offset: hostStart, Sync: true})
	}
	return nil
}
