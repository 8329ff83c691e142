package pages

import (
	"os"
	"time"

	"github.com/holdfast-db/holdfast/store/boltfile"
	"github.com/holdfast-db/holdfast/store/disk"
)

// bbolt reuses free pages but never shrinks its file, and a rewrite needs room for a second file.
// So while the disk is low on space, the store punches holes where the free pages are, which needs
// no room at all. It touches only pages that bbolt's next transaction would be allowed to
// overwrite, so readers and crash recovery are not affected.

const (
	// punchTime and punchBytes limit one step, during which no flush runs.
	punchTime  = 50 * time.Millisecond
	punchBytes = 64 << 20
)

// HolePuncher returns the free pages of a file to the file system, and remembers which of them are
// holes already. It belongs to the goroutine that writes the file.
type HolePuncher struct {
	pages bitmap
	Done  bool // no page was freed since the last complete pass
}

// Committed must be called after each commit. The pages that the commit wrote, as recorded in sums,
// are no longer holes, so Committed removes them from the set of punched pages.
func (p *HolePuncher) Committed(sums *Checksums) {
	p.Done = false
	for _, id := range sums.wrote {
		if p.pages.has(id) {
			p.pages.clear(id)
		}
	}
}

// Punch punches holes for some free pages of file, and reports whether there are more. No reader
// may be using a transaction older than v.
func (p *HolePuncher) Punch(file *os.File, v *View) (more bool, err error) {
	m, ok := v.header()
	if !ok || v.TxID != v.sums.tx.Load() {
		// The last commit reported an error but may have taken effect, so the free pages are not
		// known until the next commit.
		return false, nil
	}

	list, err := v.page(m.Freelist)
	if err != nil {
		return false, err
	}
	free, err := boltfile.FreePages(list)
	if err != nil {
		return false, err
	}

	// The header that frees the pages must be durable before their contents are discarded.
	if err := file.Sync(); err != nil {
		return false, err
	}

	used, holes := v.sums.table.Load().used, &p.pages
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

		if err := disk.PunchHole(file, int64(first*v.size), int64(n*v.size)); err != nil {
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
	info, err := file.Stat()
	if err == nil && info.Size() > end {
		err = disk.PunchHole(file, end, info.Size()-end)
	}
	p.Done = err == nil
	return false, err
}

// FreeBytes returns the size of the free pages in the bbolt file at path, and the file's size up to
// the last page that was ever used.
func FreeBytes(path string) (free, size int64, err error) {
	p, err := boltfile.Open(path)
	if err != nil {
		return 0, 0, err
	}
	defer p.Close()
	pages, err := p.CountFree()
	return int64(pages) * p.PageSize, int64(p.Pages) * p.PageSize, err
}
