package revocation

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"io/fs"
	"os"

	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/nofollow"
	"github.com/holdfast-db/holdfast/internal/util/sumfile"
)

// The file has two slots with the same content, which are overwritten one after the other, so that a torn
// page leaves either the old or the new record. A slot begins with:
//
//	CRC-32C of the rest (4) | length of the rest (4) | format (1) | record
const (
	slotHeader = 9
	format     = 1
)

var (
	errNoIntactSlot = errors.New("the file has no intact copy of its content")
	errTooLarge     = errors.New("the content exceeds the reserved space")
)

// readSlots returns the record of the first intact slot.
func (f *File) readSlots() ([]byte, error) {
	file, err := os.Open(f.Path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	for slot := range 2 {
		b := make([]byte, f.Slot)
		n, _ := file.ReadAt(b, int64(slot*f.Slot)) // the checksum decides whether enough was read
		if record, ok := decodeSlot(b[:n]); ok {
			return bytes.Clone(record), nil
		}
	}
	return nil, errNoIntactSlot
}

func encodeSlot(record []byte) []byte {
	b := binary.BigEndian.AppendUint32(make([]byte, 0, slotHeader+len(record)), uint32(1+len(record)))
	return sumfile.Leading.Seal(append(append(b, format), record...))
}

func decodeSlot(b []byte) (record []byte, ok bool) {
	if len(b) < slotHeader || b[8] != format {
		return nil, false
	}
	end := 8 + uint64(binary.BigEndian.Uint32(b[4:]))
	if end < slotHeader || end > uint64(len(b)) {
		return nil, false
	}
	_, err := sumfile.Leading.Open(b[:end])
	return b[slotHeader:end], err == nil
}

// writeSlots stores a record in both slots. It needs free space only if the file does not have its full size.
func (f *File) writeSlots(record []byte) error {
	if !f.Fits(record) {
		return errTooLarge
	}
	b, reserveErr := encodeSlot(record), f.Reserve()
	if errors.Is(reserveErr, fs.ErrNotExist) {
		return f.create(b)
	}
	if err := cmp.Or(sumfile.Overwrite(f.Path, b, sumfile.Options{Sync: true}), reserveErr); err != nil {
		return err // the second slot of a short file would leave a hole
	}
	return sumfile.Overwrite(f.Path, b, sumfile.Options{Offset: int64(f.Slot), Sync: true})
}

// create makes the whole file appear at once, so that a crash does not leave one that looks corrupt.
func (f *File) create(slot []byte) error {
	whole, tmp := make([]byte, 2*f.Slot), f.Path+".new"
	copy(whole, slot)
	copy(whole[f.Slot:], slot)
	err := atomicfile.Write(f.Path, tmp, whole, 0o600)
	if err != nil {
		_ = os.Remove(tmp) // the next attempt overwrites it
	}
	return err
}

// Reserve extends the existing file to its full size. It fails if the file cannot be written.
func (f *File) Reserve() error {
	file, err := nofollow.OpenFile(f.Path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	info, err := file.Stat()
	if size := int64(2 * f.Slot); err == nil && info.Size() < size {
		_, err = file.WriteAt(make([]byte, size-info.Size()), info.Size())
	}
	return cmp.Or(err, file.Close())
}
