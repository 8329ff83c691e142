package atomicfile

import (
	"bytes"
	"cmp"
	"io"
	"os"
)

// HostOffset is the offset of the slot in a Reserved.Host.
const HostOffset = 256

// The usual and the smallest size of a disk block.
const (
	largeBlock = 4096
	smallBlock = 1024
)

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
