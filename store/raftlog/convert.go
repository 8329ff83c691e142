package raftlog

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/store/disk"
)

// Limits on the number of entries and bytes that a conversion appends at once.
const (
	convertEntries = 512
	convertBytes   = 4 << 20
)

// convert migrates the log from the backend named from to c.Kind.
//
// The two backends use different paths in the data directory, and the kind stored by c.Record
// determines which one is current. The new log is built and verified while the old one is still
// current. c.Record then switches atomically, and Open removes the old log. After a crash, the next
// Open removes the log that is not current.
func (c *Config) convert(from string) error {
	to := c.Kind
	if err := c.remove(to); err != nil { // left over from an earlier attempt
		return err
	}
	size, err := logSize(filepath.Join(c.Dir, PathOf(from)))
	if err != nil {
		return err
	}
	if free, err := disk.Free(c.Dir); err == nil && free < size+c.Disk.Reserve() {
		return fmt.Errorf("the copy needs up to %d MiB: %w", size>>20, disk.ErrNoSpace)
	}
	src, err := c.openBackend(from)
	if err != nil {
		return err
	}
	defer src.Close()
	first, last, err := c.copyLog(src, to)
	if err != nil {
		return err
	}
	if err := c.verifyLog(src, to, first, last); err != nil {
		return err
	}
	if err := c.step("verify"); err != nil {
		return err
	}
	if err := c.Record(to); err != nil {
		return err
	}
	c.Recorded = to
	if err := c.step("switch"); err != nil {
		return err
	}
	c.Log.Info("converted the Raft log", "from", from, "to", to, "first", first, "last", last)
	return nil
}

// copyLog durably copies the entries of src into a new log of the given kind, and returns the first
// and last index copied.
//
// A backend that allows gaps may have a gap where a snapshot was installed. The entries before the
// gap are older than the state, and Raft only uses the contiguous entries at the end of the log, so
// only those are copied.
func (c *Config) copyLog(src logBackend, to string) (first, last uint64, err error) {
	dst, err := c.openBackend(to)
	if err != nil {
		return 0, 0, err
	}
	defer func() { err = cmp.Or(err, dst.Close()) }()
	if err := c.step("create " + to); err != nil {
		return 0, 0, err
	}
	if last, err = src.LastIndex(); err != nil || last == 0 {
		return 0, 0, err
	}
	if first, err = contiguousFrom(src, last); err != nil {
		return 0, 0, err
	}
	var batch []*raft.Log
	size := 0
	for i := first; i <= last; i++ {
		e := new(raft.Log)
		if err := src.GetLog(i, e); err != nil {
			return 0, 0, fmt.Errorf("read entry %d: %w", i, err)
		}
		batch = append(batch, e)
		size += len(e.Data)
		if len(batch) < convertEntries && size < convertBytes && i < last {
			continue
		}
		if err := dst.StoreLogs(batch); err != nil {
			return 0, 0, fmt.Errorf("write entry %d: %w", batch[0].Index, err)
		}
		if err := c.step("copy batch"); err != nil {
			return 0, 0, err
		}
		batch, size = nil, 0
	}
	return first, last, nil
}

// contiguousFrom returns the lowest index such that src holds every entry from that index to last.
func contiguousFrom(src logBackend, last uint64) (uint64, error) {
	first, err := src.FirstIndex()
	if err != nil {
		return 0, err
	}
	if m, ok := src.(raft.MonotonicLogStore); ok && m.IsMonotonic() {
		return first, nil
	}
	for i := last; i > first; i-- {
		var e raft.Log
		err := src.GetLog(i-1, &e)
		if errors.Is(err, raft.ErrLogNotFound) {
			return i, nil
		}
		if err != nil {
			return 0, fmt.Errorf("read entry %d: %w", i-1, err)
		}
	}
	return first, nil
}

// verifyLog reopens the new log, as the node would at startup, and compares it with src entry by
// entry.
func (c *Config) verifyLog(src logBackend, to string, first, last uint64) error {
	dst, err := c.openBackend(to)
	if err != nil {
		return err
	}
	defer dst.Close()
	gotFirst, gotLast, err := bounds(dst)
	if err != nil {
		return err
	}
	if gotFirst != first || gotLast != last {
		return fmt.Errorf("the copy has entries %d to %d, not %d to %d", gotFirst, gotLast, first, last)
	}
	if last == 0 {
		return nil
	}
	for i := first; i <= last; i++ {
		var want, got raft.Log
		if err := src.GetLog(i, &want); err != nil {
			return fmt.Errorf("read entry %d: %w", i, err)
		}
		if err := dst.GetLog(i, &got); err != nil {
			return fmt.Errorf("read the copy of entry %d: %w", i, err)
		}
		if !sameEntry(&want, &got) {
			return fmt.Errorf("the copy of entry %d differs", i)
		}
	}
	return nil
}

func sameEntry(a, b *raft.Log) bool {
	sameHeader := a.Index == b.Index && a.Term == b.Term && a.Type == b.Type && a.AppendedAt.Equal(b.AppendedAt)
	return sameHeader && bytes.Equal(a.Data, b.Data) && bytes.Equal(a.Extensions, b.Extensions)
}

// remove durably deletes the log of the given kind, which must not be the current one.
func (c *Config) remove(kind string) error {
	path := filepath.Join(c.Dir, PathOf(kind))
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	c.Disk.UnwatchPath(path)
	if err := os.RemoveAll(path); err != nil {
		return err
	}
	if err := c.step("remove " + kind); err != nil {
		return err
	}
	return atomicfile.Sync(c.Dir)
}

// logSize returns the total size in bytes of the files at or under path.
func logSize(path string) (uint64, error) {
	var n uint64
	err := filepath.WalkDir(path, func(_ string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		fi, err := e.Info()
		if err == nil {
			n += uint64(fi.Size())
		}
		return err
	})
	return n, err
}
