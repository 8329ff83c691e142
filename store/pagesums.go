package store

import (
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/boltfile"
)

// The storage library trusts its pages, and a disk may change one, lose a write of
// one, or put it elsewhere. So there is a checksum of each page in use, and who reads
// a page compares the two before it believes what stands there: the system may have read
// it anew from the disk since the last time.
//
// The library never writes to a page in use: what changes gets another page. So what a
// transaction has written is what can be reached from its root without going through a
// page that was in use before, and after each commit a walk over just that brings the
// checksums up to date. Until it has, readers of the new transaction take a page that
// was free before for what was just written.
//
// A page without a checksum, in a file that came without them, gets one from who reads
// it first. Until then the checks of records and pointers vouch for it.

// pageSums holds the checksums of a file's pages. Readers share it with the one
// goroutine that writes the file.
type pageSums struct {
	// tx is the last transaction that was taken in. Who needs it and the table loads tx
	// first: the table is then at least as new.
	tx    atomic.Uint64
	table atomic.Pointer[sumTable]
	// adopted says that pages have got a checksum that the file of checksums lacks.
	adopted atomic.Bool
	tallies pageTallies

	// These belong to who writes.
	wrote   []uint64 // the pages of the last transaction
	emptied []uint64 // damaged pages that were emptied, to be filled anew
	behind  bool     // the process before did not take in its last transaction
	file    *sumsFile
}

// sumTable has an item for each page. All are used atomically.
type sumTable struct {
	sums []uint32 // 0: not known
	used bitmap   // as of pageSums.tx
}

type bitmap []uint64

func (b bitmap) has(i uint64) bool {
	return i>>6 < uint64(len(b)) && atomic.LoadUint64(&b[i>>6])&(1<<(i&63)) != 0
}
func (b bitmap) set(i uint64)   { atomic.OrUint64(&b[i>>6], 1<<(i&63)) }
func (b bitmap) clear(i uint64) { atomic.AndUint64(&b[i>>6], ^uint64(1<<(i&63))) }

// newPageSums returns the checksums of a state file, none of which is known.
func newPageSums(path string) *pageSums {
	s := &pageSums{file: &sumsFile{path: path + sumsSuffix}}
	s.table.Store(&sumTable{})
	return s
}

// newSumTable has room for so many pages, and some more.
func newSumTable(pages uint64) *sumTable {
	words := (pages+pages/4)/64 + 16
	return &sumTable{sums: make([]uint32, 64*words), used: make(bitmap, words)}
}

// grow makes room for so many pages.
func (s *pageSums) grow(pages uint64) *sumTable {
	old := s.table.Load()
	if pages <= uint64(len(old.sums)) {
		return old
	}
	t := newSumTable(pages)
	for i := range old.sums {
		t.sums[i] = atomic.LoadUint32(&old.sums[i])
	}
	for i := range old.used {
		t.used[i] = atomic.LoadUint64(&old.used[i])
	}
	s.table.Store(t)
	return t
}

// use takes for used all pages but those on a list of free ones.
func (t *sumTable) use(m *boltfile.Meta, list []byte) error {
	for id := uint64(2); id < m.Pages; id++ {
		t.used.set(id)
	}
	free, err := boltfile.FreePages(list)
	for ; err == nil && len(free) > 0; free = free[8:] {
		id := boltfile.ByteOrder.Uint64(free)
		if id >= m.Pages {
			return boltfile.ErrPage
		}
		t.used.clear(id)
	}
	return err
}

// reset forgets all checksums: there are none that fit the file as it is now.
func (s *pageSums) reset(v *pageView, m *boltfile.Meta) error {
	list, err := v.list(m)
	if err != nil {
		return err
	}
	t := newSumTable(m.Pages)
	if err := t.use(m, list); err != nil {
		return v.damaged(m.Freelist, "is not the list of free pages")
	}
	for id := uint64(2); id < m.Pages && m.Pages <= sumsAtOnce; id++ {
		t.sums[id] = pageSum(v.data[id*v.size : (id+1)*v.size])
	}
	s.wrote, s.behind = s.wrote[:0], false
	s.tallies.dropAll()
	s.table.Store(t)
	s.tx.Store(v.tx)
	s.file.close() // to be written anew
	return nil
}

// sumsAtOnce is how many pages may get their checksums while a file is opened.
const sumsAtOnce = 256

// resume takes over what was kept, as of a header and its list of free pages.
func (s *pageSums) resume(k *keptSums, m *boltfile.Meta, list []byte) error {
	t := newSumTable(max(m.Pages, uint64(len(k.sums))))
	copy(t.sums, k.sums)
	size := int(m.PageSize)
	for i := 0; i < len(list); i += size {
		if sum := t.sum(m.Freelist + uint64(i/size)); sum != pageSum(list[i:i+size]) && (sum != 0 || s.behind) {
			return boltfile.ErrPage
		}
	}
	if err := t.use(m, list); err != nil {
		return err
	}
	s.table.Store(t)
	s.tx.Store(k.tx)
	s.file.size, s.file.limit = k.size, 8*int64(len(k.sums))+sumsSlack
	return nil
}

// seal has all pages of a file that was just written for known. sums begins with page 2.
func (s *pageSums) seal(m *boltfile.Meta, sums []uint32) {
	t := newSumTable(m.Pages)
	copy(t.sums[2:], sums)
	for id := uint64(2); id < m.Pages; id++ {
		t.used.set(id)
	}
	s.table.Store(t)
	s.tx.Store(m.TxID)
	s.file.follow(m.Sum)
	s.adopted.Store(true)
}

// close keeps what is not kept yet.
func (s *pageSums) close() {
	if s.adopted.Load() {
		s.saveAll()
	}
	s.file.close()
}

// pageSum is the checksum of a page, never 0. A page begins with its own number, so one
// that stands elsewhere has another.
func pageSum(page []byte) uint32 { return max(bytesutil.CRC32C(0, page), 1) }

// matches reports whether a page, as a transaction sees it, is what was written there.
func (s *pageSums) matches(tx, id uint64, page []byte) bool {
	latest := s.tx.Load()
	t := s.table.Load()
	used := t.used.has(id)
	if !used && tx > latest {
		return true // just written, and not taken in yet
	}
	if id >= uint64(len(t.sums)) {
		return false
	}
	sum := atomic.LoadUint32(&t.sums[id])
	switch {
	case sum != 0:
		return sum == pageSum(page)
	case used: // and stays so while the transaction is open
		atomic.CompareAndSwapUint32(&t.sums[id], 0, pageSum(page))
		s.adopted.Store(true)
	}
	return true
}

// A pageView is the pages of a file as one transaction sees them. The mapped file stays
// where it is while the transaction is open.
type pageView struct {
	sums *pageSums
	data []byte // up to the last page that was ever in use
	size uint64 // of a page
	tx   uint64
	root uint64 // of the table of tables
	// emptied are damaged pages that this transaction has emptied, to fill them anew.
	emptied []uint64
}

// page returns a page, with those that it runs on over. It is what was written there.
func (v *pageView) page(id uint64) ([]byte, error) {
	from := id * v.size
	if id < 2 || from >= uint64(len(v.data)) {
		return nil, v.damaged(id, "is asked for, and is none")
	}
	if err := v.check(id); err != nil {
		return nil, err
	}
	to := from + v.size*v.span(id)
	return v.data[from:to:to], nil
}

// span is the number of pages that one runs on over, itself among them.
func (v *pageView) span(id uint64) uint64 {
	return 1 + uint64(boltfile.ByteOrder.Uint32(v.data[id*v.size+12:]))
}

// check compares a page, and those it runs on over, with their checksums.
func (v *pageView) check(id uint64) error {
	if slices.Contains(v.emptied, id) {
		return nil
	}
	for i, n := uint64(0), uint64(1); i < n; i++ {
		from := (id + i) * v.size
		if from >= uint64(len(v.data)) {
			return v.damaged(id, "runs on beyond the end")
		}
		page := v.data[from : from+v.size]
		if !v.sums.matches(v.tx, id+i, page) || i == 0 && boltfile.ByteOrder.Uint64(page) != id {
			return v.damaged(id+i, "is not what was written there")
		}
		n = v.span(id) // sound by now
	}
	return nil
}

func (v *pageView) damaged(id uint64, problem string) error {
	return &damageError{table: tableFile, problem: fmt.Sprintf("page %d of the state file %s", id, problem)}
}

// alone reports whether a page is known to run on over no other, whatever it says itself.
func (v *pageView) alone(id uint64) bool {
	next := id + 1
	return next*v.size == uint64(len(v.data)) || !v.sums.table.Load().used.has(next) ||
		boltfile.ByteOrder.Uint64(v.data[next*v.size:]) == next && v.check(next) == nil
}

// header reads the header of the transaction; ok is false when a later one has taken
// its place.
func (v *pageView) header() (m boltfile.Meta, ok bool) {
	for i := range uint64(2) {
		if m, ok = boltfile.ParseMeta(v.data[i*v.size:]); ok && m.TxID == v.tx {
			return m, true
		}
	}
	return m, false
}

// take brings the checksums up to date with a transaction that is the next one after the
// last that was taken in. No other may be writing. It finds out as well if a page that the
// library has copied from was not what it should have been: then the new ones are not,
// either.
func (s *pageSums) take(v *pageView, m *boltfile.Meta) error {
	list, err := v.list(m)
	if err != nil {
		return err
	}
	free, err := boltfile.FreePages(list)
	if err != nil {
		return v.damaged(m.Freelist, "is not the list of free pages")
	}
	t := s.grow(m.Pages)
	s.wrote = s.wrote[:0]
	bad := uint64(0)
	for ; len(free) > 0; free = free[8:] {
		id := boltfile.ByteOrder.Uint64(free)
		if !t.used.has(id) {
			continue
		}
		// It was freed just now, and still holds what it did, unless a transaction that was
		// cut short by a loss of power has written to it since.
		if sum := t.sum(id); sum != 0 && !s.behind && sum != pageSum(v.data[id*v.size:(id+1)*v.size]) && !slices.Contains(s.emptied, id) {
			bad = id
		}
		t.used.clear(id)
	}
	s.takePage(t, v, m.Freelist)
	if err := s.takeTree(t, v, m.Root, true, 0); err != nil {
		return err
	}
	s.tx.Store(v.tx)
	s.behind = false
	if bad != 0 {
		return v.damaged(bad, "was not what had been written there, and was written on")
	}
	return nil
}

// takePage takes in a page that was written, and those it runs on over.
func (s *pageSums) takePage(t *sumTable, v *pageView, id uint64) {
	for i := range v.span(id) {
		at := id + i
		atomic.StoreUint32(&t.sums[at], pageSum(v.data[at*v.size:(at+1)*v.size]))
		s.tallies.drop(at)
		t.used.set(at)
		s.wrote = append(s.wrote, at)
	}
}

// takeTree takes in what was written of a tree. Where a page was in use before, all
// below it was as well. In the table of tables each leaf leads to further trees.
func (s *pageSums) takeTree(t *sumTable, v *pageView, id uint64, tables bool, depth int) error {
	if t.used.has(id) {
		return nil
	}
	if id < 2 || id*v.size >= uint64(len(v.data)) || depth > boltfile.MaxDepth {
		return v.damaged(id, "is led to, and is none")
	}
	s.takePage(t, v, id)
	page := v.data[id*v.size : (id+v.span(id))*v.size]
	leaf, count, err := boltfile.Elements(page)
	if err != nil || leaf && !tables {
		return err
	}
	for i := range count {
		e, err := boltfile.ElementAt(page, leaf, i)
		if err != nil {
			return err
		}
		switch {
		case !leaf:
			err = s.takeTree(t, v, e.Child, tables, depth+1)
		case e.Bucket && boltfile.ByteOrder.Uint64(e.Value) != 0: // else it lies within the leaf
			err = s.takeTree(t, v, boltfile.ByteOrder.Uint64(e.Value), false, depth+1)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// list returns the list of free pages, which is not compared with anything.
func (v *pageView) list(m *boltfile.Meta) ([]byte, error) {
	last := uint64(len(v.data)) / v.size
	if m.Freelist < 2 || m.Freelist >= last || m.Freelist+v.span(m.Freelist) > last {
		return nil, v.damaged(m.Freelist, "is not the list of free pages")
	}
	return v.data[m.Freelist*v.size : (m.Freelist+v.span(m.Freelist))*v.size], nil
}

// lacking reports whether there are pages in use without a checksum.
func (s *pageSums) lacking() bool {
	t := s.table.Load()
	for id := range uint64(len(t.sums)) {
		if t.sum(id) == 0 && t.used.has(id) {
			return true
		}
	}
	return false
}

// sum is the checksum of a page, 0 when it is not known.
func (t *sumTable) sum(id uint64) uint32 {
	if id >= uint64(len(t.sums)) {
		return 0
	}
	return atomic.LoadUint32(&t.sums[id])
}
