package atomicfile

import (
	"cmp"
	"encoding/binary"
	"errors"
	"io/fs"
	"os"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// Reserved is a file whose space is allocated in advance, so that it can be written on a full disk.
// It has two slots with the same content, which are overwritten one after the other, so that a torn
// page leaves either the old or the new content. A slot begins with:
//
//	CRC-32C of the rest (4) | length of the rest (4) | format (1) | content
type Reserved struct {
	Path   string
	Perm   os.FileMode
	Format byte
	// Slot is the size of each half of the file.
	Slot int
}

const slotHeader = 9

var (
	errNoIntactSlot = errors.New("neither of the file's two copies is intact")
	errTooLarge     = errors.New("the content exceeds the reserved space")
)

// Capacity returns the size of the largest content that fits.
func (r Reserved) Capacity() int { return r.Slot - slotHeader }

// Read returns the content of the first intact slot.
func (r Reserved) Read() ([]byte, error) {
	f, err := os.Open(r.Path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	for slot := range 2 {
		b := make([]byte, r.Slot)
		n, _ := f.ReadAt(b, int64(slot*r.Slot)) // the checksum decides whether enough was read
		end := 8 + uint64(binary.BigEndian.Uint32(b[4:]))
		if b[8] == r.Format && end >= slotHeader && end <= uint64(n) && binary.BigEndian.Uint32(b) == bytesutil.CRC32C(0, b[4:end]) {
			return b[slotHeader:end], nil
		}
	}
	return nil, errNoIntactSlot
}

// Write stores content in both slots. It needs free space only if the file does not have its full size.
func (r Reserved) Write(content []byte) error {
	if len(content) > r.Capacity() {
		return errTooLarge
	}
	b := append(append(make([]byte, 8, slotHeader+len(content)), r.Format), content...)
	binary.BigEndian.PutUint32(b[4:], uint32(len(b)-8))
	binary.BigEndian.PutUint32(b, bytesutil.CRC32C(0, b[4:]))
	if _, err := os.Stat(r.Path); errors.Is(err, fs.ErrNotExist) {
		return r.create(b)
	}
	reserveErr := r.Reserve()
	f, err := os.OpenFile(r.Path, os.O_WRONLY, r.Perm)
	if err != nil {
		return err
	}
	for slot := 0; slot < 2 && err == nil; slot++ {
		if _, err = f.WriteAt(b, int64(slot*r.Slot)); err == nil {
			err = cmp.Or(f.Sync(), reserveErr) // the second slot of a short file would leave a hole
		}
	}
	return cmp.Or(err, f.Close())
}

// create makes the whole file appear at once, so that a crash does not leave one that looks corrupt.
func (r Reserved) create(slot []byte) error {
	whole, tmp := make([]byte, 2*r.Slot), r.Path+".new"
	copy(whole, slot)
	copy(whole[r.Slot:], slot)
	err := Write(r.Path, tmp, whole, r.Perm)
	if err != nil {
		_ = os.Remove(tmp) // the next attempt overwrites it
	}
	return err
}

// Reserve creates the file, or extends it to its full size. It fails if the file cannot be written.
func (r Reserved) Reserve() error {
	f, err := os.OpenFile(r.Path, os.O_WRONLY|os.O_CREATE, r.Perm)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if size := int64(2 * r.Slot); err == nil && info.Size() < size {
		_, err = f.WriteAt(make([]byte, size-info.Size()), info.Size())
	}
	return cmp.Or(err, f.Close())
}
