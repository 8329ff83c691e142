package boltfile

import (
	"bytes"
	"maps"
	"slices"
	"time"

	"go.etcd.io/bbolt"
)

// OpenVerified checks a file with Verify and CheckMetas, and then opens it read-only with bbolt,
// which does no checks of its own. The file must not be open elsewhere. OpenVerified calls report
// for each problem, and returns nil if the file cannot be read.
func OpenVerified(path string, report func(error)) (db *bbolt.DB) {
	if err := Verify(path); err != nil {
		report(err)
		return nil
	}
	if err := CheckMetas(path); err != nil {
		report(err)
	}
	if err := Guard(path, func() (err error) {
		db, err = bbolt.Open(path, 0, ReadOnly())
		return err
	}); err != nil {
		report(err)
		return nil
	}
	return db
}

// ReadOnly returns the bbolt options for read-only access.
func ReadOnly() *bbolt.Options {
	return &bbolt.Options{ReadOnly: true, Timeout: time.Second, NoStatistics: true}
}

// Verify reads the whole tree of a bbolt file and returns an error if any page is malformed. The
// file must not be open elsewhere.
//
// bbolt runs a similar check when it opens a file without a stored freelist. However, it does so on
// a separate goroutine, where a failure crashes the process and cannot be recovered.
func Verify(path string) error {
	p, err := Open(path)
	if err != nil {
		return err
	}
	defer p.Close()
	return p.verify(map[uint64]bool{})
}

// EachUnused verifies the file and calls fn for each byte range that the newest transaction does
// not use. It does nothing if the file stores a freelist. The file must not be written during the
// call.
func (p *File) EachUnused(fn func(offset, length int64) error) error {
	if p.Freelist != NoFreelist {
		return nil
	}
	used := map[uint64]bool{}
	if err := p.verify(used); err != nil {
		return err
	}
	from := 2 * p.PageSize
	for _, id := range append(slices.Sorted(maps.Keys(used)), uint64(p.Size/p.PageSize)) {
		to := int64(id) * p.PageSize
		if to > from {
			if err := fn(from, to-from); err != nil {
				return err
			}
		}
		from = to + p.PageSize
	}
	return nil
}

// verify implements Verify, and adds the IDs of the tree's pages to used.
func (p *File) verify(used map[uint64]bool) (err error) {
	var unmap func()
	if p.data, unmap, err = p.Map(); err != nil {
		return err
	}
	defer func() {
		unmap()
		p.data = nil
	}()
	return Guard(p.f.Name(), func() error { // a disk read error causes a memory fault
		if err := p.verifyTree(p.Root, nil, nil, used, 0); err != nil {
			return err
		}
		return p.verifyFreelist(used)
	})
}

// verifyFreelist checks that the freelist, if the file stores one, is sorted and lists no page that
// is in use.
func (p *File) verifyFreelist(used map[uint64]bool) error {
	if p.Freelist == NoFreelist {
		return nil
	}
	page, err := p.Page(p.Freelist)
	if err != nil || used[p.Freelist] {
		return ErrPage
	}
	ids, err := FreePages(page)
	if err != nil {
		return err
	}
	last := uint64(1)
	for ; len(ids) > 0; ids = ids[8:] {
		id := ByteOrder.Uint64(ids)
		if id <= last || id >= p.Pages || used[id] {
			return ErrPage
		}
		last = id
	}
	return nil
}

// verifyTree checks the subtree rooted at page id. Each page must be used only once, and its keys
// must be in ascending order, at least low, and less than high unless high is nil.
func (p *File) verifyTree(id uint64, low, high []byte, used map[uint64]bool, depth int) error {
	page, err := p.Page(id)
	if err != nil || depth > MaxDepth {
		return ErrPage
	}
	for i := range uint64(len(page)) / uint64(p.PageSize) {
		if used[id+i] {
			return ErrPage
		}
		used[id+i] = true
	}
	leaf, count, err := Elements(page)
	if err != nil {
		return err
	}
	var items []Element // the children, if this is a branch page
	for i := range count {
		e, err := ElementAt(page, leaf, i)
		if err != nil {
			return err
		}
		if c := bytes.Compare(low, e.Key); c > 0 || c == 0 && i > 0 || high != nil && bytes.Compare(e.Key, high) >= 0 {
			return ErrPage
		}
		low = e.Key
		switch {
		case !leaf:
			items = append(items, e)
		case e.Bucket:
			if err := p.verifyBucket(e.Value, used, depth+1); err != nil {
				return err
			}
		}
	}
	for i, e := range items {
		below := high
		if i+1 < len(items) {
			below = items[i+1].Key
		}
		if err := p.verifyTree(e.Child, e.Key, below, used, depth+1); err != nil {
			return err
		}
	}
	return nil
}

func (p *File) verifyBucket(b []byte, used map[uint64]bool, depth int) error {
	if len(b) < BucketHeader {
		return ErrPage
	}
	if root := ByteOrder.Uint64(b); root != 0 {
		return p.verifyTree(root, nil, nil, used, depth)
	}
	page := b[BucketHeader:] // a small bucket is stored inline in its parent's leaf
	leaf, count, err := Elements(page)
	if err != nil || !leaf {
		return ErrPage
	}
	for i := range count {
		if _, err := ElementAt(page, leaf, i); err != nil {
			return err
		}
	}
	return nil
}
