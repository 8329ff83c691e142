package pages

import (
	"fmt"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/holdfast-db/holdfast/store/boltfile"
)

// View gives verified access to the pages of a file as one transaction sees them. The file's
// mapping does not move while the transaction is open.
type View struct {
	sums *Checksums
	data []byte // the mapping, up to the last page that was ever used
	size uint64 // page size
	TxID uint64
	root uint64 // root page of the bucket that lists the tables
	// emptied lists the corrupt pages that this transaction has cleared for a repair.
	emptied []uint64
	// writable is set for the view of a write transaction.
	writable bool
	// recent, if not nil, holds the IDs of verified pages, each at its remainder; see Brief.
	recent *[recentPages]uint64
}

// recentPages is the number of verified pages that a brief view remembers.
const recentPages = 61

// Brief returns a copy of v for a burst of lookups by one goroutine. Like a cursor, it does not verify
// a page again that it has just verified.
func (v View) Brief() *View {
	v.recent = new([recentPages]uint64)
	return &v
}

// View returns the pages as tx sees them. For a write transaction, these are the pages as they were
// before it began, and View must be called exactly once.
func (s *Checksums) View(tx *bbolt.Tx) View {
	v := View{sums: s, TxID: uint64(tx.ID()), root: uint64(tx.Cursor().Bucket().Root())}
	v.data, v.size = boltfile.Mapping(tx)
	if tx.Writable() {
		v.TxID--
		v.writable = true
		s.emptied = nil
	}
	return v
}

// Size returns the size of the file in bytes, up to the last page that was ever used.
func (v *View) Size() int { return len(v.data) }

// page verifies page id and returns it together with its overflow pages.
func (v *View) page(id uint64) ([]byte, error) {
	if id < 2 || id*v.size >= uint64(len(v.data)) {
		return nil, v.corrupt(id, "is referenced, but does not exist")
	}
	if v.recent != nil && v.recent[id%recentPages] == id {
		return v.rawPage(id), nil
	}
	if err := v.check(id); err != nil {
		return nil, err
	}
	if v.recent != nil {
		v.recent[id%recentPages] = id
	}
	return v.rawPage(id), nil
}

// rawPage is like page, but verifies nothing.
func (v *View) rawPage(id uint64) []byte {
	to := (id + v.span(id)) * v.size
	return v.data[id*v.size : to : to]
}

// span returns the number of pages that page id occupies, including its overflow pages.
func (v *View) span(id uint64) uint64 { return boltfile.Span(v.data[id*v.size:]) }

// check verifies page id and its overflow pages against their checksums.
func (v *View) check(id uint64) error {
	if slices.Contains(v.emptied, id) {
		return nil
	}
	complete := true
	for i, n := uint64(0), uint64(1); i < n; i++ {
		from := (id + i) * v.size
		if from >= uint64(len(v.data)) {
			return v.corrupt(id, "extends beyond the end of the file")
		}
		page := v.data[from : from+v.size]
		ok, known := v.sums.matches(v.TxID, id+i, page)
		if !ok || (i == 0 && boltfile.ByteOrder.Uint64(page) != id) {
			return v.corrupt(id+i, "does not match its checksum")
		}
		n, complete = v.span(id), complete && known
	}
	if !complete {
		return v.adopt(id)
	}
	return nil
}

func (v *View) corrupt(id uint64, problem string) error {
	return &CorruptionError{Table: WholeFile, Problem: fmt.Sprintf("page %d of the state file %s", id, problem)}
}

// isSinglePage reports whether page id certainly has no overflow pages. It does not rely on that
// page's own header.
func (v *View) isSinglePage(id uint64) bool {
	next := id + 1
	return next*v.size == uint64(len(v.data)) || !v.sums.table.Load().used.has(next) ||
		(boltfile.ByteOrder.Uint64(v.data[next*v.size:]) == next && v.check(next) == nil)
}

// header returns the meta page of the view's transaction. ok is false if a later transaction has
// overwritten it.
func (v *View) header() (m boltfile.Meta, ok bool) {
	for i := range uint64(2) {
		if m, ok = boltfile.ParseMeta(v.data[i*v.size:]); ok && m.TxID == v.TxID {
			return m, true
		}
	}
	return m, false
}

// freelist returns the freelist page without verifying its checksum.
func (v *View) freelist(m *boltfile.Meta) ([]byte, error) {
	last := uint64(len(v.data)) / v.size
	if m.Freelist < 2 || m.Freelist >= last || m.Freelist+v.span(m.Freelist) > last {
		return nil, v.corrupt(m.Freelist, "is not a valid list of free pages")
	}
	return v.rawPage(m.Freelist), nil
}

// VerifyFreelist verifies the checksum of the freelist. It does nothing if a later transaction has
// overwritten the view's header.
func (v *View) VerifyFreelist() (err error) {
	if m, ok := v.header(); ok {
		_, err = v.page(m.Freelist)
	}
	return err
}
