package foreign

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"
	"time"

	"go.etcd.io/bbolt"

	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// An etcd snapshot is a bbolt file followed by its SHA-256. The bucket "key" holds each retained
// change, keyed by its revision in 17 bytes. The key of a delete has one extra byte.
const (
	boltMagic, boltMagicAt = 0xED0CDAED, 16
	etcdRevisionBytes      = 17
)

// IsEtcdSnapshot reports whether r starts like a file written by "etcdctl snapshot save".
func IsEtcdSnapshot(r io.ReaderAt) bool {
	var magic [4]byte
	_, _ = r.ReadAt(magic[:], boltMagicAt)
	return binary.LittleEndian.Uint32(magic[:]) == boltMagic
}

// ReadEtcdSnapshot calls add for each change in a snapshot, in order, and returns descriptions of
// the data that it skipped, such as leases and users.
func ReadEtcdSnapshot(f *os.File, add func(remotecopy.Item) error) (leftBehind []string, err error) {
	if err := checkEtcdSum(f); err != nil { // verify first, because bbolt does not validate its file
		return nil, err
	}
	duplicate := func(name string, _ int, _ os.FileMode) (*os.File, error) {
		fd, err := syscall.Dup(int(f.Fd())) // the file may be unlinked, and bbolt closes the descriptor
		return os.NewFile(uintptr(fd), name), err
	}
	db, err := bbolt.Open(f.Name(), 0, &bbolt.Options{ReadOnly: true, Timeout: time.Second, OpenFile: duplicate})
	if err != nil {
		return nil, err
	}
	defer db.Close()
	left := leftovers{}
	err = db.View(func(tx *bbolt.Tx) error {
		for _, other := range []struct{ bucket, kind, format string }{{"lease", "leases", "%x"}, {"authUsers", "users", "%s"}, {"authRoles", "roles", "%s"}} {
			if b := tx.Bucket([]byte(other.bucket)); b != nil {
				_ = b.ForEach(func(name, _ []byte) error { left.add(other.kind, fmt.Sprintf(other.format, name)); return nil })
			}
		}
		changes := tx.Bucket([]byte("key"))
		if changes == nil {
			return errors.New("it contains no etcd key data")
		}
		return changes.ForEach(func(revision, record []byte) error {
			kv, err := decodeEtcdKV(record)
			if err != nil {
				return err
			}
			it := kv.item()
			it.Deleted = len(revision) > etcdRevisionBytes
			return add(it)
		})
	})
	return left.lines(), err
}

func checkEtcdSum(f *os.File) error {
	stat, err := f.Stat()
	if err != nil {
		return err
	}
	size := stat.Size() - sha256.Size
	if size%512 != 0 {
		return errors.New("it has no checksum: it is truncated, or was not created by etcdctl snapshot save")
	}
	sum, said := sha256.New(), make([]byte, sha256.Size)
	if _, err := io.Copy(sum, io.NewSectionReader(f, 0, size)); err != nil {
		return err
	}
	if _, err := f.ReadAt(said, size); err != nil {
		return err
	}
	if !bytes.Equal(sum.Sum(nil), said) {
		return errChecksum
	}
	return nil
}

// decodeEtcdKV decodes an mvccpb.KeyValue from Protocol Buffers. Each field is a varint or a
// length-prefixed string, preceded by a tag that holds the field number and the wire type.
func decodeEtcdKV(b []byte) (kv etcdKV, err error) {
	const number, text = 0, 2
	f := bytesutil.Fields{Left: b}
	for len(f.Left) > 0 {
		switch tag := f.Uvarint(); {
		case tag == 1<<3|text:
			kv.Key = f.Bytes()
		case tag == 3<<3|number:
			kv.Revision = f.Uvarint()
		case tag == 5<<3|text:
			kv.Value = f.Bytes()
		case tag == 6<<3|number:
			kv.Lease = int64(f.Uvarint())
		case tag&7 == number:
			f.Uvarint()
		case tag&7 == text:
			f.Bytes()
		default:
			f.Fail("a field")
		}
	}
	return kv, f.Err()
}
