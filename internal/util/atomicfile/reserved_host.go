package atomicfile

import (
	"bytes"
	"cmp"
	"io"
	"os"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// HostOffset is the offset of the slot in a Reserved.Host.
const HostOffset = 256

// The usual and the smallest size of a disk block.
const (
	largeBlock = 4096
	smallBlock = 1024
)

// maxHostContent limits the content of the slot in a host before compression.
const maxHostContent = 64 << 10

// compressSlot returns a slot of at most size bytes with as much content as possible, or nil if none fits.
func (r Reserved) compressSlot(encode func(limit int) []byte, size int) []byte {
	for limit := maxHostContent; limit > size/2; limit = limit * 3 / 4 {
		content := encode(limit)
		if b := r.encodeSlot(bytesutil.Deflate(content)); len(content) <= limit && len(b) <= size {
			return b
		}
	}
	return nil
}

// readHost returns as much of the slot in the host as can be read.
func (r Reserved) readHost() []byte {
	b, _ := os.ReadFile(r.Host) // the checksum decides whether enough was read
	return b[min(len(b), HostOffset):min(len(b), largeBlock)]
}

// writeHost stores b at the start of the slot in the host.
func (r Reserved) writeHost(b []byte) error {
	f, err := os.OpenFile(r.Host, os.O_WRONLY, r.Perm)
	if err != nil {
		return err
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil || info.Size() == 0 {
		return cmp.Or(err, io.ErrUnexpectedEOF) // an empty file has no block
	}
	if !bytes.HasPrefix(r.readHost(), b) {
		_, err = f.WriteAt(b, HostOffset)
	}
	return cmp.Or(err, f.Sync())
}

// clearHost erases the slot in the host, if it is in use.
func (r Reserved) clearHost() error {
	if content, ok := r.decodeSlot(r.readHost()); ok {
		return r.writeHost(make([]byte, slotHeader+len(content)))
	}
	return nil
}
