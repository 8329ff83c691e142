package store

import (
	"time"

	"github.com/holdfast-db/holdfast/store/boltfile"
	"github.com/holdfast-db/holdfast/store/disk"
)

// bbolt reuses free pages but never shrinks its file, and a rewrite needs room for a second file.
// So while the disk is low on space, the state punches holes where the free pages are, which needs
// no room at all. It touches only pages that bbolt's next transaction would be allowed to
// overwrite, so readers and crash recovery see nothing new.

const (
	// punchTime and punchBytes bound one step, during which no flush runs.
	punchTime  = 50 * time.Millisecond
	punchBytes = 64 << 20
	// readersWait bounds how long a step waits for readers of earlier transactions.
	readersWait = 100 * time.Millisecond
)

// punchedPages records which free pages of a state file are holes already. It belongs to
// the goroutine that writes the file.
type punchedPages struct {
	pages bitmap
	done  bool // no page was freed since the last complete pass
}

// written records a transaction that wrote these pages.
func (p *punchedPages) written(pages []uint64) {
	p.done = false
	for _, id := range pages {
		if p.pages.has(id) {
			p.pages.clear(id)
		}
	}
}

// releaseFreePages returns some free pages of the state file to the file system, and reports
// whether there are more.
func (s *State) releaseFreePages() (more bool, err error) {
	s.flushing.Lock()
	defer s.flushing.Unlock()
	file := s.current.Load().file
	if s.usable() != nil || file.punched.done || len(file.damage.ranges()) > 0 {
		return false, nil
	}
	if !file.readers.awaitNoneBefore(file.sums.tx.Load(), readersWait) {
		return false, nil
	}
	err = file.read(func(t *fileTx) error {
		return guarded(func() (err error) {
			more, err = file.punchFreePages(&t.shared.pages)
			return err
		})
	})
	return more, err
}

// punchFreePages is one step of releaseFreePages. No reader may use an earlier transaction than v.
func (f *stateFile) punchFreePages(v *pageView) (more bool, err error) {
	m, ok := v.header()
	if !ok || v.tx != f.sums.tx.Load() {
		return false, nil // a commit failed at its end; the next one settles which pages are free
	}
	list, err := v.page(m.Freelist)
	if err != nil {
		return false, err
	}
	free, err := boltfile.FreePages(list)
	if err != nil {
		return false, err
	}
	// The header that frees the pages must be durable before their contents go.
	if err := f.handle.Sync(); err != nil {
		return false, err
	}
	used, holes := f.sums.table.Load().used, &f.punched.pages
	*holes = append(*holes, make(bitmap, max(len(used)-len(*holes), 0))...)
	at := func(i int) uint64 { return boltfile.ByteOrder.Uint64(free[8*i:]) }
	wanted := func(id uint64) bool { return id >= 2 && id < m.Pages && !used.has(id) && !holes.has(id) }
	began := time.Now()
	for i, count := 0, len(free)/8; i < count; {
		first, n := at(i), uint64(0)
		for i < count && at(i) == first+n && wanted(first+n) && n*v.size < punchBytes {
			i, n = i+1, n+1
		}
		if n == 0 {
			i++
			continue
		}
		if err := disk.PunchHole(f.handle, int64(first*v.size), int64(n*v.size)); err != nil {
			return false, err
		}
		for id := range n {
			holes.set(first + id)
		}
		if time.Since(began) > punchTime {
			return true, nil
		}
	}
	// A transaction that ran out of space may have written after the last page.
	end := int64(m.Pages * v.size)
	info, err := f.handle.Stat()
	if err == nil && info.Size() > end {
		err = disk.PunchHole(f.handle, end, info.Size()-end)
	}
	f.punched.done = err == nil
	return false, err
}
