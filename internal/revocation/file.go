// Package revocation keeps the revocations that a learner or an edge applies ahead of its replica, so that
// a restart does not bring a token back.
//
// It has one rule: a node that had no room to record a revocation rejects all tokens after a restart, until
// it has a link. A learner counts every change of a token or a policy as a possible revocation.
package revocation

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"

	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/sumfile"
)

// MarkSuffix, appended to File.Path, names an empty file that exists while the last record could not be
// written. An empty file needs no disk block.
const MarkSuffix = ".incomplete"

// Omitted is the value of a record's field for omissions if the record leaves out revocations. Any value but
// the empty one means that. Earlier versions keep a Bloom filter there, and this one matches every name.
const Omitted = "\xff"

// File holds one record in space that is reserved in advance, so that it can be written on a full disk.
// It is not safe for concurrent use.
type File struct {
	Path string
	// Slot is the size of each half of the file.
	Slot int
	// FormerHost is the path of the file in which an earlier version may have left the record.
	FormerHost string

	stored []byte // the record that was last loaded or saved
}

// Load returns the record. It fails with fs.ErrNotExist if there has never been one, and with another error if
// the record is lost. In either case, incomplete reports whether a later record could not be written.
func (f *File) Load() (record []byte, incomplete bool, err error) {
	f.stored, err = f.orFormerHost(f.readSlots())
	return f.stored, f.isMarked(), err
}

// Fits reports whether the reserved space is large enough for a record.
func (f *File) Fits(record []byte) bool { return slotHeader+len(record) <= f.Slot }

// Save replaces the record, and creates the file if necessary. ahead says whether the record has anything that the
// replica lacks. If such a record cannot be written, Load reports the file as incomplete.
func (f *File) Save(record []byte, ahead bool) error {
	err := f.writeSlots(record)
	if err == nil {
		err = f.clearFormerHost()
	}
	switch {
	case err == nil:
		f.stored = record
		return f.setMark(false)
	case !ahead || !bytes.Equal(record, f.stored):
		f.stored = nil       // one slot may have been written
		_ = f.setMark(ahead) // the caller reports err, and tries again
	}
	return err
}

func (f *File) isMarked() bool {
	_, err := os.Stat(f.Path + MarkSuffix)
	return err == nil
}

func (f *File) setMark(marked bool) (err error) {
	switch {
	case marked == f.isMarked():
		return nil
	case marked:
		err = sumfile.Overwrite(f.Path+MarkSuffix, nil, sumfile.Options{Create: true, Sync: true})
	default:
		err = os.Remove(f.Path + MarkSuffix)
	}
	return errors.Join(err, atomicfile.Sync(filepath.Dir(f.Path)))
}
