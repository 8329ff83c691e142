// Package keysort sorts more keys than fit into memory.
package keysort

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"os"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// Sorter is an external merge sort for keys and their pointers. It spills sorted runs to
// temporary files to bound its memory.
type Sorter struct {
	Dir     string // for the temporary files
	Repeats bool   // a key may be added more than once

	page    []byte // the keys in memory, encoded as a pointer page
	held    []heldKey
	spilled []*os.File
}

// heldKey locates one entry of Sorter.page. Its fields are the offsets of the entry's start, of
// its key, and of its end.
type heldKey struct{ from, name, end uint32 }

// MemoryLimit limits the memory in which a Sorter holds keys. It is a variable so that tests can
// lower it.
var MemoryLimit = 64 << 20

const (
	heldKeySize = 12 // in bytes
	// sorterGrowth is the factor by which a Sorter's buffers grow. With the small steps of append,
	// copying would take longer than sorting.
	sorterGrowth = 8
)

// withCapacity returns a copy of s with the given capacity. Unlike slices.Grow, it need not touch
// the unused part, which therefore takes no physical memory yet.
func withCapacity[T any](s []T, n int) []T { return append(make([]T, 0, n), s...) }

func (s *Sorter) key(k heldKey) []byte { return s.page[k.name:k.end] }

// Add adds a key and its pointer.
func (s *Sorter) Add(key string, p schema.Pointer) error {
	from := len(s.page)
	if room := schema.PointerHeadSize + schema.MaxPointerSize + len(key); cap(s.page)-from < room {
		s.page = withCapacity(s.page, min(sorterGrowth*from, MemoryLimit)+room)
	}
	if n := len(s.held); n == cap(s.held) {
		s.held = withCapacity(s.held, min(sorterGrowth*n, MemoryLimit/(heldKeySize+schema.PointerHeadSize))+1)
	}
	s.page = schema.AppendPointer(s.page, key, p)
	s.held = append(s.held, heldKey{uint32(from), uint32(len(s.page) - len(key)), uint32(len(s.page))})
	if len(s.page)+heldKeySize*len(s.held) < MemoryLimit {
		return nil
	}
	return s.spill()
}

// AddKey adds a key that needs no pointer.
func (s *Sorter) AddKey(key string) error { return s.Add(key, schema.Pointer{Deleted: true}) }

// spill sorts the keys in memory and moves them to a new temporary file.
func (s *Sorter) spill() error {
	s.sort()
	f, err := disk.CreateUnlinked(s.Dir)
	if err != nil {
		return err
	}
	s.spilled = append(s.spilled, f)
	w := bufio.NewWriterSize(f, 64<<10)
	for _, k := range s.held {
		if _, err := w.Write(s.page[k.from:k.end]); err != nil {
			return err
		}
	}
	if err := w.Flush(); err != nil {
		return err
	}
	s.page, s.held = s.page[:0], s.held[:0]
	_, err = f.Seek(0, io.SeekStart)
	return err
}

func (s *Sorter) sort() {
	slices.SortFunc(s.held, func(a, b heldKey) int { return bytes.Compare(s.key(a), s.key(b)) })
}

// Each calls fn in key order with each entry, encoded as in a pointer page. It returns
// command.ErrSnapshotFile if a key was added twice without Repeats. The sorter cannot be used afterwards.
func (s *Sorter) Each(fn func(pointer []byte) error) error {
	s.sort()
	runs := []*keyRun{{held: s}}
	for _, f := range s.spilled {
		runs = append(runs, &keyRun{file: bufio.NewReaderSize(f, 64<<10)})
	}
	for _, r := range runs {
		if err := r.next(); err != nil {
			return err
		}
	}
	// The unfinished runs stay ordered by their current key, so that no key is compared with all runs.
	byKey := func(a, b *keyRun) int { return bytes.Compare(a.key(), b.key()) }
	runs = slices.DeleteFunc(runs, func(r *keyRun) bool { return r.pointer == nil })
	slices.SortFunc(runs, byKey)
	var last []byte
	for len(runs) > 0 {
		first, others := runs[0], runs[1:]
		if !s.Repeats && last != nil && bytes.Equal(last, first.key()) {
			return command.ErrSnapshotFile.With("key %q is in it twice", last)
		}
		last = append(last[:0], first.key()...)
		if err := fn(first.pointer); err != nil {
			return err
		}
		if err := first.next(); err != nil {
			return err
		}
		if first.pointer == nil {
			runs = others
		} else if len(others) > 0 && byKey(first, others[0]) > 0 {
			at, _ := slices.BinarySearchFunc(others, first, byKey)
			copy(runs, others[:at])
			runs[at] = first
		}
	}
	return nil
}

// EachKey is like Each, but passes only the keys.
func (s *Sorter) EachKey(fn func(key []byte) error) error {
	return s.Each(func(entry []byte) error { return fn(Key(entry)) })
}

// Key returns the key of an entry that Each has passed.
func Key(entry []byte) []byte { return entry[schema.PointerHeadSize+int(entry[2]):] }

// Close removes the temporary files.
func (s *Sorter) Close() {
	for _, f := range s.spilled {
		_ = f.Close()
	}
}

// keyRun iterates over one sorted run, which is either a temporary file or the keys in memory.
type keyRun struct {
	file    *bufio.Reader
	held    *Sorter
	n       int    // number of in-memory keys consumed
	pointer []byte // the current entry; nil at the end
	buf     []byte
}

func (r *keyRun) key() []byte { return Key(r.pointer) }

func (r *keyRun) next() error {
	r.pointer = nil
	if r.held != nil {
		if r.n < len(r.held.held) {
			k := r.held.held[r.n]
			r.pointer = r.held.page[k.from:k.end]
			r.n++
		}
		return nil
	}
	head, err := r.file.Peek(schema.PointerHeadSize)
	if errors.Is(err, io.EOF) && len(head) == 0 {
		return nil
	}
	if err != nil {
		return err
	}
	size := schema.PointerEntrySize(head)
	r.buf = slices.Grow(r.buf[:0], size)[:size]
	if _, err := io.ReadFull(r.file, r.buf); err != nil {
		return err
	}
	r.pointer = r.buf
	return nil
}
