package localstate

import (
	"bytes"
	"encoding/binary"
	"encoding/gob"
	"hash/crc32"
	"os"
	"syscall"
)

// A state file begins with a whole value, which updates may follow. Each update is a gob stream of its own, after a
// header with its length and its CRC-32, both big-endian. A power loss can tear only the last one, which is then ignored.
const updateHeader = 8

// Updatable is a stored value that Store.Update can update.
type Updatable interface {
	// Update applies the update that decode reads.
	Update(decode func(any) error) error
}

// Update durably stores an update of the saved value, which turns it into whole. It saves whole instead once the updates
// would outgrow it, which bounds the file at twice that size.
func (s *Store) Update(update any, whole Updatable) error {
	if s.append(update) {
		return nil
	}
	return s.Save(whole)
}

// Replace makes the next Update save the whole value.
func (s *Store) Replace() { s.size = 0 }

func (s *Store) append(update any) bool {
	buffer := bytes.NewBuffer(make([]byte, updateHeader))
	if s.size == 0 || gob.NewEncoder(buffer).Encode(update) != nil || s.size+int64(buffer.Len()) > 2*s.whole {
		return false
	}
	data := buffer.Bytes()
	binary.BigEndian.PutUint32(data, uint32(len(data)-updateHeader))
	binary.BigEndian.PutUint32(data[4:], crc32.ChecksumIEEE(data[updateHeader:]))

	f, err := os.OpenFile(s.path, os.O_WRONLY|os.O_APPEND|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }()
	if info, err := f.Stat(); err != nil || info.Size() != s.size {
		return false
	}
	if _, err := f.Write(data); err != nil || f.Sync() != nil {
		return false
	}
	s.size += int64(len(data))
	return true
}

// readUpdates applies the updates in data, which follows the whole value, to v.
func (s *Store) readUpdates(data []byte, v any) error {
	value, updatable := v.(Updatable)
	for s.size = s.whole; updatable && len(data) > updateHeader; {
		length, rest := binary.BigEndian.Uint32(data), data[updateHeader:]
		if length == 0 || uint64(length) > uint64(len(rest)) || crc32.ChecksumIEEE(rest[:length]) != binary.BigEndian.Uint32(data[4:]) {
			break
		}
		if err := value.Update(gob.NewDecoder(bytes.NewReader(rest[:length])).Decode); err != nil {
			return err
		}
		s.size, data = s.size+updateHeader+int64(length), rest[length:]
	}
	return nil
}
