// Package marker stores the commit marker. It records the highest Raft index that was applied, and
// the wall time at which the state was last known to be fresh. hashicorp/raft does not persist its
// commit index, so after a crash the marker tells a node how much of its log it must apply before
// it serves reads.
//
// The file has two slots that are written alternately, so a torn write leaves the previous slot
// intact. A write goes to the operating system and survives a process crash. It survives a power
// loss only after Sync.
//
// A second file records the cluster time that has passed since the last entry; see IdleFile.
package marker

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/nofollow"
	"github.com/holdfast-db/holdfast/internal/util/sumfile"
	"github.com/holdfast-db/holdfast/store/disk"
)

// File is an open commit marker. It is safe for concurrent use.
type File struct {
	file *os.File   // nil if the marker is only in memory
	Disk *disk.Disk // monitors each write; may be nil, and must be set before use

	// certified is the last time passed to SetWall. It lets readers avoid mu, which a hanging
	// write may hold.
	certified atomic.Int64

	mu     sync.Mutex
	slot   Slot
	dirty  bool // written since the last sync
	lost   bool // a sync has failed, and no write has succeeded since
	closed bool

	urgent bool      // a write since the last sync has done more than advance the wall time
	synced time.Time // when the last sync began
}

// Slot is the content of one of the file's two slots.
type Slot struct {
	Seq   uint64 // the valid slot with the higher number is current
	Index uint64
	Wall  int64  // Unix nanoseconds; 0 if never set
	Boot  string // boot ID of the machine that wrote the slot; empty if unknown
	Clean bool   // written by a clean shutdown, after everything was synced
}

const (
	magic       = "HFMARK1\n"
	slotSpacing = 4096 // each slot has its own disk page; the first is also a revocation.File.FormerHost
	maxBootID   = 48
	slotSize    = len(magic) + 3*8 + 1 + 1 + maxBootID + 4
)

// Encode returns the slot as it is stored, including its checksum.
func (m Slot) Encode() []byte {
	b := make([]byte, 0, slotSize)
	b = append(b, magic...)
	b = binary.BigEndian.AppendUint64(b, m.Seq)
	b = binary.BigEndian.AppendUint64(b, m.Index)
	b = binary.BigEndian.AppendUint64(b, uint64(m.Wall))
	clean := byte(0)
	if m.Clean {
		clean = 1
	}
	boot := m.Boot[:min(len(m.Boot), maxBootID)]
	b = append(b, clean, byte(len(boot)))
	b = append(b, boot...)
	b = append(b, make([]byte, maxBootID-len(boot))...)
	return sumfile.Trailing.Seal(b)
}

func (m *Slot) decode(b []byte) bool {
	if len(b) != slotSize || !bytes.HasPrefix(b, []byte(magic)) {
		return false
	}
	if _, err := sumfile.Trailing.Open(b); err != nil {
		return false
	}
	b = b[len(magic):]
	m.Seq = binary.BigEndian.Uint64(b)
	m.Index = binary.BigEndian.Uint64(b[8:])
	m.Wall = int64(binary.BigEndian.Uint64(b[16:]))
	m.Clean = b[24] == 1
	m.Boot = string(b[26 : 26+min(int(b[25]), maxBootID)])
	return true
}

// Read returns the newest valid slot in r, and whether there is one. invalid is the number of slots
// that have been written to but are not valid.
func Read(r io.ReaderAt) (newest Slot, found bool, invalid int) {
	for i := range int64(2) {
		var s Slot
		b := make([]byte, slotSize)
		n, _ := r.ReadAt(b, i*slotSpacing) // a slot that cannot be read in full does not decode
		switch {
		case s.decode(b[:n]):
			if !found || s.Seq > newest.Seq {
				newest, found = s, true
			}
		case slices.ContainsFunc(b[:n], func(b byte) bool { return b != 0 }):
			invalid++
		}
	}
	return newest, found, invalid
}

// ReadFile returns the newest valid slot of the marker file at path, or the zero Slot if there is none.
func ReadFile(path string) Slot {
	b, _ := os.ReadFile(path) // what was read before an error may still hold a valid slot
	newest, _, _ := Read(bytes.NewReader(b))
	return newest
}

// InMemory returns a marker that starts at slot and is not stored. It must not be synced or closed.
func InMemory(slot Slot) *File {
	m := &File{slot: slot}
	m.certified.Store(slot.Wall)
	return m
}

// Open opens or creates the marker file. last is the slot that the previous process left, and found
// is false if no slot is valid. If last.Index is below minIndex, Open raises it. Before it returns,
// Open durably records last.Index together with the given boot ID.
func Open(path, boot string, minIndex uint64) (m *File, last Slot, found bool, err error) {
	f, err := nofollow.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, Slot{}, false, fmt.Errorf("open commit marker: %w", err)
	}
	last, found, _ = Read(f)
	last.Index = max(last.Index, minIndex)
	m = &File{file: f, slot: last}
	m.slot.Boot, m.slot.Clean = boot, false
	m.certified.Store(last.Wall)
	if err = m.writeLocked(); err == nil {
		err = f.Sync()
	}
	if err != nil {
		_ = f.Close()
		return nil, Slot{}, false, fmt.Errorf("write commit marker: %w", err)
	}
	m.dirty = false
	return m, last, found, nil
}

// writeLocked writes the current slot to the operating system.
func (m *File) writeLocked() error {
	if m.file == nil {
		return nil
	}
	defer m.Disk.Begin("write the commit marker", disk.Urgent)()
	next := m.slot
	next.Seq++
	m.dirty = true
	if _, err := m.file.WriteAt(next.Encode(), int64(next.Seq%2)*slotSpacing); err != nil {
		return err // the next write goes to the same slot, so the other one stays intact
	}
	m.slot, m.lost = next, false
	return nil
}

// SetIndex records that entries up to index may have been applied. It returns command.ErrStopping
// after Close.
func (m *File) SetIndex(index uint64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return command.ErrStopping
	}
	m.slot.Index, m.urgent = index, true
	return m.writeLocked()
}

// SetWall records that the state was fresh at wall, in Unix nanoseconds. It replaces the recorded
// time even if that is later. It returns command.ErrStopping after Close.
func (m *File) SetWall(wall int64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return command.ErrStopping
	}
	// A replica without any time serves no reads, and one with too late a time understates its staleness.
	m.urgent = m.urgent || m.slot.Wall == 0 || wall < m.slot.Wall
	m.slot.Wall = wall
	m.certified.Store(wall)
	return m.writeLocked()
}

// LastWall returns the last time passed to SetWall, including before a restart. It never waits
// for the disk.
func (m *File) LastWall() int64 { return m.certified.Load() }

// wallSyncPeriod is how often a marker is synced in which only the wall time advances, as on an idle
// node. After a power loss, an older time only overstates the staleness.
const wallSyncPeriod = 25 * time.Second

// SyncDue reports whether the marker has writes that should be synced now.
func (m *File) SyncDue() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.urgent || (m.dirty && time.Since(m.synced) >= wallSyncPeriod)
}

// Sync makes the earlier writes durable. It does not block concurrent writes.
//
// After a failed sync, the operating system may drop the written pages, so that they would not even
// survive a process crash. Sync therefore writes the current slot again at once. If that fails too,
// each later call retries it.
func (m *File) Sync() error {
	m.mu.Lock()
	if m.lost {
		if err := m.writeLocked(); err != nil {
			m.mu.Unlock()
			return err
		}
	}
	dirty := m.dirty
	m.dirty, m.urgent, m.synced = false, false, time.Now()
	m.mu.Unlock()
	if !dirty {
		return nil
	}
	end := m.Disk.Begin("sync the commit marker", disk.Background)
	err := syncData(m.file)
	end()
	if err != nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.lost, m.urgent = true, true
		_ = m.writeLocked() // the error of the sync is the one to report
	}
	return err
}

// Close writes a final slot, syncs it and closes the file. clean records that all applied entries
// are durable.
func (m *File) Close(clean bool) error {
	m.mu.Lock()
	m.slot.Clean = clean
	err := m.writeLocked()
	m.closed = true
	m.mu.Unlock()
	return cmp.Or(err, m.Sync(), m.file.Close())
}

// Abandon closes the file without writing to it, as a crash of the process would.
func (m *File) Abandon() { _ = m.file.Close() }

// BootID returns an identifier of the machine's current boot, or "" if the system has none.
func BootID() string {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return ""
	}
	return string(bytes.TrimSpace(b))
}
