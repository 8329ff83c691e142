package store

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"sync"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/disk"
)

// File is an open commit marker. It is safe for concurrent use.
type markerFile struct {
	file *os.File
	Disk *disk.Disk // monitors each write; may be nil, and must be set before use

	// certified is the latest time passed to SetWall. It lets readers avoid mu, which a hanging
	// write may hold.
	certified atomic.Int64

	mu sync.Mutex
	markerSlot
	dirty  bool // written since the last sync
	closed bool
}

// Slot is the content of one of the file's two slots.
type markerSlot struct {
	Seq   uint64 // the valid slot with the higher number is current
	Index uint64
	Wall  int64  // Unix nanoseconds; 0 if never set
	Boot  string // boot ID of the machine that wrote the slot; empty if unknown
	Clean bool   // written by a clean shutdown, after everything was synced
}

const (
	markerMagic   = "HFMARK1\n"
	markerSpacing = 4096 // each slot has its own disk page
	markerBoot    = 48
	markerSize    = len(markerMagic) + 3*8 + 1 + 1 + markerBoot + 4
)

func (m markerSlot) Encode() []byte {
	b := make([]byte, 0, markerSize)
	b = append(b, markerMagic...)
	b = binary.BigEndian.AppendUint64(b, m.Seq)
	b = binary.BigEndian.AppendUint64(b, m.Index)
	b = binary.BigEndian.AppendUint64(b, uint64(m.Wall))
	clean := byte(0)
	if m.Clean {
		clean = 1
	}
	boot := m.Boot[:min(len(m.Boot), markerBoot)]
	b = append(b, clean, byte(len(boot)))
	b = append(b, boot...)
	b = append(b, make([]byte, markerBoot-len(boot))...)
	return binary.BigEndian.AppendUint32(b, bytesutil.CRC32C(0, b))
}

func (m *markerSlot) decode(b []byte) bool {
	if len(b) != markerSize || !bytes.HasPrefix(b, []byte(markerMagic)) {
		return false
	}
	sum := markerSize - 4
	if bytesutil.CRC32C(0, b[:sum]) != binary.BigEndian.Uint32(b[sum:]) {
		return false
	}
	b = b[len(markerMagic):]
	m.Seq = binary.BigEndian.Uint64(b)
	m.Index = binary.BigEndian.Uint64(b[8:])
	m.Wall = int64(binary.BigEndian.Uint64(b[16:]))
	m.Clean = b[24] == 1
	m.Boot = string(b[26 : 26+min(int(b[25]), markerBoot)])
	return true
}

// Open opens or creates the marker file. last is the slot that the previous process left, and found
// is false if no slot is valid. Before it returns, Open durably records last.Index together with
// the given boot ID.
func markerOpen(path, boot string) (m *markerFile, last markerSlot, found bool, err error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, markerSlot{}, false, fmt.Errorf("open commit marker: %w", err)
	}
	for i := range int64(2) {
		var s markerSlot
		b := make([]byte, markerSize)
		if _, err := f.ReadAt(b, i*markerSpacing); err == nil && s.decode(b) && (!found || s.Seq > last.Seq) {
			last, found = s, true
		}
	}
	m = &markerFile{file: f, markerSlot: last}
	m.Boot, m.Clean = boot, false
	m.certified.Store(last.Wall)
	if err = m.writeLocked(); err == nil {
		err = f.Sync()
	}
	if err != nil {
		_ = f.Close()
		return nil, markerSlot{}, false, fmt.Errorf("write commit marker: %w", err)
	}
	m.dirty = false
	return m, last, found, nil
}

// writeLocked writes the current slot to the operating system. It returns command.ErrStopping after
// Close.
func (m *markerFile) writeLocked() error {
	if m.closed {
		return command.ErrStopping
	}
	defer m.Disk.Begin("write the commit marker", disk.Urgent)()
	m.Seq++
	m.dirty = true
	_, err := m.file.WriteAt(m.Encode(), int64(m.Seq%2)*markerSpacing)
	return err
}

func (m *markerFile) SetIndex(index uint64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.Index = index
	return m.writeLocked()
}

func (m *markerFile) SetWall(wall int64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if wall <= m.Wall {
		return nil
	}
	m.Wall = wall
	m.certified.Store(wall)
	return m.writeLocked()
}

// LastWall returns the latest time passed to SetWall, including before a restart. It never waits
// for the disk.
func (m *markerFile) LastWall() int64 { return m.certified.Load() }

// Sync makes the earlier writes durable. It does not block concurrent writes.
func (m *markerFile) Sync() error {
	m.mu.Lock()
	dirty := m.dirty
	m.dirty = false
	m.mu.Unlock()
	if !dirty {
		return nil
	}
	defer m.Disk.Begin("sync the commit marker", disk.Patient)()
	return m.file.Sync()
}

// Close writes a final slot, syncs it and closes the file. clean records that all applied entries
// are durable.
func (m *markerFile) Close(clean bool) error {
	m.mu.Lock()
	m.Clean = clean
	err := m.writeLocked()
	m.closed = true
	m.mu.Unlock()
	if serr := m.Sync(); err == nil {
		err = serr
	}
	if cerr := m.file.Close(); err == nil {
		err = cerr
	}
	return err
}

// BootID returns an identifier of the machine's current boot, or "" if the system has none.
func markerBootID() string {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return ""
	}
	return string(bytes.TrimSpace(b))
}
