package pages

import (
	"errors"
	"slices"
	"sync/atomic"

	"go.etcd.io/bbolt"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/boltfile"
)

// bbolt trusts its pages, but a disk may alter a page, lose a write, or write to the wrong place.
// Every page in use therefore has a checksum. Readers verify it on each access, because the
// operating system may have read the page from disk again since the last access.
//
// bbolt never overwrites a page that is in use. The pages that a transaction wrote are thus exactly
// those that can be reached from its root without passing through a page that was in use before.
// After each commit, a walk over these pages updates the checksums. Until that walk is done,
// readers of the new transaction trust any page that was free before.
//
// If a file came without checksums, each page gets one from its first reader; see adopt.

// Checksums holds the checksums of a file's pages. Any number of readers may use it concurrently
// with the single goroutine that writes the file.
type Checksums struct {
	// tx is the last transaction that the checksums cover. Readers that need both tx and table must
	// load tx first, so that the table is at least as new.
	tx    atomic.Uint64
	table atomic.Pointer[sumTable]
	// adopted is set if some pages have checksums that are not yet in the checksum file.
	adopted   atomic.Bool
	summaries summaryCache
	rebuilder atomic.Pointer[rebuilder] // set by RebuildBranches
	isIntact  func(key, value []byte) bool

	// These fields belong to the writing goroutine.
	wrote   []uint64 // pages that the last transaction wrote
	emptied []uint64 // corrupt pages that were cleared for a repair
	behind  bool     // the previous process did not record its last transaction
	file    *sumsFile
}

// sumTable has one entry for each page. All entries are accessed atomically.
type sumTable struct {
	sums []uint32 // 0 means unknown
	used bitmap   // as of Checksums.tx
}

type bitmap []uint64

func (b bitmap) has(i uint64) bool {
	return i>>6 < uint64(len(b)) && atomic.LoadUint64(&b[i>>6])&(1<<(i&63)) != 0
}
func (b bitmap) set(i uint64)   { atomic.OrUint64(&b[i>>6], 1<<(i&63)) }
func (b bitmap) clear(i uint64) { atomic.AndUint64(&b[i>>6], ^uint64(1<<(i&63))) }

// NewChecksums returns an empty set of checksums for the state file at path. isIntact verifies a
// record of any table, and is called for pages that have no checksum.
func NewChecksums(path string, isIntact func(key, value []byte) bool) *Checksums {
	s := &Checksums{isIntact: isIntact, file: &sumsFile{path: path + ChecksumSuffix}}
	s.table.Store(&sumTable{})
	return s
}

// newSumTable returns a table for the given number of pages, with room to grow.
func newSumTable(pages uint64) *sumTable {
	words := (pages+pages/4)/64 + 16
	return &sumTable{sums: make([]uint32, 64*words), used: make(bitmap, words)}
}

// grow returns the table, after enlarging it to the given number of pages if necessary.
func (s *Checksums) grow(pages uint64) *sumTable {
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

// markUsed marks all pages as used, except those that the given freelist page lists as free.
func (t *sumTable) markUsed(m *boltfile.Meta, list []byte) error {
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

// catchUp moves the checksums to a transaction that this process has not written. It keeps those of
// unchanged pages if the transaction directly follows the last recorded one, and otherwise discards
// them all. It adopts the other pages at once only if they are few.
func (s *Checksums) catchUp(v *View, m *boltfile.Meta) error {
	list, err := v.freelist(m)
	if err != nil {
		return err
	}
	old, t := s.table.Load(), newSumTable(m.Pages)
	if !v.isWellFormed(m.Freelist, list) || t.markUsed(m, list) != nil {
		return v.corrupt(m.Freelist, "is not a valid list of free pages")
	}
	follows := s.behind && v.TxID == s.tx.Load()+1
	s.wrote, s.behind = s.wrote[:0], false
	for id := uint64(2); id < m.Pages; id++ {
		switch {
		case follows && old.used.has(id):
			t.sums[id] = old.sum(id)
		case t.used.has(id) && (follows || m.Pages <= eagerSumPages):
			s.wrote = append(s.wrote, id)
		}
	}
	s.summaries.dropAll()
	s.table.Store(t)
	s.tx.Store(v.TxID)
	v.adoptAll(s.wrote)
	if !follows {
		s.file.close() // the next save rewrites it
	}
	return nil
}

// eagerSumPages is the file size, in pages, up to which catchUp computes all checksums immediately.
const eagerSumPages = 256

// resume loads the saved checksums k. The other arguments are the meta page and the freelist page
// of the transaction that the checksums belong to.
func (s *Checksums) resume(k *SavedChecksums, m *boltfile.Meta, list []byte) error {
	t := newSumTable(max(m.Pages, uint64(len(k.sums))))
	copy(t.sums, k.sums)
	size := int(m.PageSize)
	for i := 0; i < len(list); i += size {
		if sum := t.sum(m.Freelist + uint64(i/size)); sum != pageSum(list[i:i+size]) && (sum != 0 || s.behind) {
			return boltfile.ErrPage
		}
	}
	if err := t.markUsed(m, list); err != nil {
		return err
	}
	s.table.Store(t)
	s.tx.Store(k.TxID)
	s.file.size, s.file.limit = k.Size, 8*int64(len(k.sums))+sumsSlack
	return nil
}

// Adopt installs the checksums of the sealed BulkFile b. tx must be the first read transaction after
// bbolt has opened that file.
func (s *Checksums) Adopt(b *BulkFile, tx *bbolt.Tx) error {
	v := s.View(tx)
	m, ok := v.header()
	if !ok {
		return boltfile.ErrPage
	}
	t := newSumTable(m.Pages)
	copy(t.sums[2:], b.sums)
	for id := uint64(2); id < m.Pages; id++ {
		t.used.set(id)
	}
	s.table.Store(t)
	s.tx.Store(m.TxID)
	s.file.push(m.Sum)
	s.adopted.Store(true)
	return nil
}

// Close saves any unsaved checksums and closes the checksum file.
func (s *Checksums) Close() {
	if s.adopted.Load() {
		s.SaveAll()
	}
	s.file.close()
}

// pageSum returns the checksum of a page, which is never 0. A page starts with its own ID, so the
// checksum also detects a page that was written to the wrong place.
func pageSum(page []byte) uint32 { return max(bytesutil.CRC32C(0, page), 1) }

// matches reports whether page id, as transaction tx sees it, matches its checksum. If the page has
// none, ok is true and known is false.
func (s *Checksums) matches(tx, id uint64, page []byte) (ok, known bool) {
	latest := s.tx.Load()
	t := s.table.Load()
	if !t.used.has(id) && tx > latest {
		return true, true // newly written, and not yet recorded
	}
	sum := t.sum(id)
	return id < uint64(len(t.sums)) && (sum == 0 || sum == pageSum(page)), sum != 0
}

// TxID returns the last transaction that the checksums cover.
func (s *Checksums) TxID() uint64 { return s.tx.Load() }

// Update brings the checksums up to date with tx, which must be a read transaction of the newest
// commit, and saves them. After an error nothing in the file can be trusted.
func (s *Checksums) Update(tx *bbolt.Tx) (err error) {
	v := s.View(tx)
	if v.TxID == s.tx.Load() {
		return nil
	}
	m, ok := v.header()
	switch {
	case !ok:
		err = v.corrupt(v.TxID%2, "is not the header that was written")
	case v.TxID == s.tx.Load()+1 && !s.behind:
		err = s.applyTx(&v, &m)
	default:
		err = s.catchUp(&v, &m)
	}
	if err == nil {
		s.save(m.Sum)
	}
	return err
}

// applyTx updates the checksums for the transaction that directly follows the last recorded one. No
// other transaction may be writing. applyTx also verifies the pages that the transaction freed. If
// bbolt copied from a corrupt page, the new pages are corrupt too.
func (s *Checksums) applyTx(v *View, m *boltfile.Meta) error {
	list, err := v.freelist(m)
	if err != nil {
		return err
	}
	free, err := boltfile.FreePages(list)
	if err != nil {
		return v.corrupt(m.Freelist, "is not a valid list of free pages")
	}
	t := s.grow(m.Pages)
	s.wrote = s.wrote[:0]
	bad := uint64(0)
	for ; len(free) > 0; free = free[8:] {
		id := boltfile.ByteOrder.Uint64(free)
		if !t.used.has(id) {
			continue
		}
		// The transaction freed this page, so it still has its old contents.
		if sum := t.sum(id); sum != 0 && sum != pageSum(v.data[id*v.size:(id+1)*v.size]) && !slices.Contains(s.emptied, id) {
			bad = id
		}
		t.used.clear(id)
	}
	s.addPage(t, v, m.Freelist)
	if err := s.addTree(t, v, m.Root, true, 0); err != nil {
		return err
	}
	s.tx.Store(v.TxID)
	if bad != 0 {
		return v.corrupt(bad, "was already corrupt when it was updated")
	}
	return nil
}

// addPage records the checksums of a newly written page and its overflow pages.
func (s *Checksums) addPage(t *sumTable, v *View, id uint64) {
	for i := range v.span(id) {
		at := id + i
		atomic.StoreUint32(&t.sums[at], pageSum(v.data[at*v.size:(at+1)*v.size]))
		s.summaries.drop(at)
		t.used.set(at)
		s.wrote = append(s.wrote, at)
	}
}

// addTree records the checksums of the newly written pages of a tree. It skips the subtree of any
// page that was already in use, because nothing below such a page has changed. The flag named
// tables means that the tree is the root bucket, whose leaves refer to further trees.
func (s *Checksums) addTree(t *sumTable, v *View, id uint64, tables bool, depth int) error {
	if t.used.has(id) {
		return nil
	}
	if id < 2 || id*v.size >= uint64(len(v.data)) || depth > boltfile.MaxDepth {
		return v.corrupt(id, "is referenced, but does not exist")
	}
	s.addPage(t, v, id)
	n, err := boltfile.ParseNode(v.rawPage(id))
	if err == nil && (tables || !n.Leaf) {
		err = n.EachReference(func(id uint64) error { return s.addTree(t, v, id, tables && !n.Leaf, depth+1) })
	}
	if errors.Is(err, boltfile.ErrPage) {
		return v.corrupt(id, "is malformed")
	}
	return err
}

// Incomplete reports whether any page in use has no checksum.
func (s *Checksums) Incomplete() bool {
	t := s.table.Load()
	for id := range uint64(len(t.sums)) {
		if t.sum(id) == 0 && t.used.has(id) {
			return true
		}
	}
	return false
}

// sum returns the checksum of page id, or 0 if it is unknown.
func (t *sumTable) sum(id uint64) uint32 {
	if id >= uint64(len(t.sums)) {
		return 0
	}
	return atomic.LoadUint32(&t.sums[id])
}
