package atomicfile

import (
	"bytes"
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
	// Host is the path of a file that uses only the first HostOffset bytes of its first disk block. The rest of
	// that block serves as a single compressed slot if the disk was already full when the space was to be reserved.
	Host string
}

const slotHeader = 9

var (
	errNoIntactSlot = errors.New("the file has no intact copy of its content")
	errTooLarge     = errors.New("the content exceeds the reserved space")
)

// Read returns the content of the first intact slot, beginning with the one in Host.
func (r Reserved) Read() ([]byte, error) {
	borrowed := r.readHost()
	if content, ok := r.decodeSlot(borrowed); ok {
		return bytesutil.Inflate(content, maxHostContent)
	}
	f, err := os.Open(r.Path)
	if errors.Is(err, fs.ErrNotExist) && len(bytes.Trim(borrowed, "\x00")) > 0 {
		return nil, errNoIntactSlot
	} else if err != nil {
		return nil, err
	}
	defer f.Close()
	for slot := range 2 {
		b := make([]byte, r.Slot)
		n, _ := f.ReadAt(b, int64(slot*r.Slot)) // the checksum decides whether enough was read
		if content, ok := r.decodeSlot(b[:n]); ok {
			return content, nil
		}
	}
	return nil, errNoIntactSlot
}

func (r Reserved) encodeSlot(content []byte) []byte {
	b := append(append(make([]byte, 8, slotHeader+len(content)), r.Format), content...)
	binary.BigEndian.PutUint32(b[4:], uint32(len(b)-8))
	binary.BigEndian.PutUint32(b, bytesutil.CRC32C(0, b[4:]))
	return b
}

func (r Reserved) decodeSlot(b []byte) (content []byte, ok bool) {
	if len(b) < slotHeader || b[8] != r.Format {
		return nil, false
	}
	end := 8 + uint64(binary.BigEndian.Uint32(b[4:]))
	if end < slotHeader || end > uint64(len(b)) || binary.BigEndian.Uint32(b) != bytesutil.CRC32C(0, b[4:end]) {
		return nil, false
	}
	return b[slotHeader:end], true
}

// Write stores the result of encode, which must not exceed the limit that it is given. If the file cannot be
// written, Write uses Host and reports that, so that the caller can try again later.
func (r Reserved) Write(encode func(limit int) []byte) (inHost bool, err error) {
	if err = r.writeSlots(r.encodeSlot(encode(r.Slot - slotHeader))); err == nil {
		return false, r.clearHost()
	}
	for _, block := range []int{largeBlock, smallBlock} {
		if b := r.compressSlot(encode, block-HostOffset); b != nil && r.writeHost(b) == nil {
			return true, nil
		}
	}
	return false, err
}

// writeSlots stores b in both slots. It needs free space only if the file does not have its full size.
func (r Reserved) writeSlots(b []byte) error {
	if len(b) > r.Slot {
		return errTooLarge
	}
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

// Reserve extends the existing file to its full size. It fails if the file cannot be written.
func (r Reserved) Reserve() error {
	f, err := os.OpenFile(r.Path, os.O_WRONLY, r.Perm)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if size := int64(2 * r.Slot); err == nil && info.Size() < size {
		_, err = f.WriteAt(make([]byte, size-info.Size()), info.Size())
	}
	return cmp.Or(err, f.Close())
}
