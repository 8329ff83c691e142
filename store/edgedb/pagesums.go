package edgedb

import (
	"bytes"
	"errors"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/boltfile"
)

// pageSums holds a checksum for each page of an open file. The records' own checksums cannot show that
// a page lacks a record or is out of date.
//
// Only the goroutine that writes the file uses a pageSums. Each tree reads the slice sums without a
// lock: an entry changes only when bbolt reuses its page, which no open transaction can then reach.
type pageSums struct {
	commit boltfile.Meta // the latest commit whose pages have checksums
	sums   []uint32      // by page ID
	used   []*outline    // by page ID, as of commit; nil for a page that is not in use
	free   []byte        // a copy of the list of free pages, as of commit
	err    error         // corruption that a commit has revealed; all later transactions fail with it
}

var errOtherCommit = errors.New("the file header does not match the last commit")

// attach makes t verify its pages. If t's commit is new, attach first records their checksums. The first
// call trusts the file's content, so code that opens an existing file must also call tree.verify.
func (p *pageSums) attach(t *tree) error {
	if p.err == nil && t.commit != p.commit {
		p.err = t.file.check(func() error { return p.advance(t) })
	}
	t.sums, t.free = p.sums, p.free
	return p.err
}

func (p *pageSums) advance(t *tree) error {
	if p.sums != nil && t.commit.TxID != p.commit.TxID+1 {
		return errOtherCommit
	}
	for uint64(len(p.sums)) < t.commit.Pages {
		p.sums, p.used = append(p.sums, 0), append(p.used, nil)
	}
	p.commit, t.sums = t.commit, p.sums
	list, err := p.addPage(t, t.commit.Freelist)
	if err != nil {
		return err
	}
	free, err := boltfile.FreePages(list)
	p.free = bytes.Clone(free)
	for ; err == nil && len(free) > 0; free = free[8:] {
		// bbolt has built the new pages from those that the commit has freed, which must therefore be intact.
		if id := boltfile.ByteOrder.Uint64(free); p.used[id] != nil {
			p.used[id] = nil
			_, err = t.page(id)
		}
	}
	if err != nil {
		return errPage
	}
	return p.addTree(t, t.commit.Root, nil)
}

// addPage records the checksum of a page, and returns the page.
func (p *pageSums) addPage(t *tree, id uint64) ([]byte, error) {
	page, err := boltfile.MappedPage(t.data, t.pageSize, id)
	if err != nil {
		return nil, errPage
	}
	// An overflow page may have been a leaf. If the disk loses this write, that leaf must not be accepted.
	clear(p.sums[id:][:boltfile.Span(page)])
	p.sums[id], p.used[id] = pageSum(0, page), &outline{id: id}
	return page, nil
}

// addTree records the checksums and the outlines of the new pages from id downwards. bbolt never changes a page that
// is in use, or any page below it.
//
// link is the key under which a branch refers to the page, or nil for a root. The page must begin with
// that key. Otherwise bbolt would not find the reference when it moves the page, and would add a second one.
func (p *pageSums) addTree(t *tree, id uint64, link []byte) error {
	if p.used[id] != nil {
		return nil
	}
	page, err := p.addPage(t, id)
	if err != nil {
		return err
	}
	n, err := boltfile.ParseNode(page)
	if err != nil || (link != nil && !bytes.Equal(n.Key(0), link)) {
		return errPage
	}
	o := p.used[id]
	if n.Leaf {
		o.addLeaf(&n)
		return n.EachReference(func(root uint64) error { return p.addTree(t, root, nil) })
	}
	o.children = make([]*outline, n.Count)
	for i := range n.Count {
		if err := p.addTree(t, n.Child(i), n.Key(i)); err != nil {
			return err
		}
		o.children[i] = p.used[n.Child(i)]
		o.extend(o.children[i])
	}
	return nil
}

// pageSum adds the used part of a page to a checksum. It covers the checksums of records in place of their
// bodies, so that a corrupt body affects no other record, and a search need not read the bodies that it
// passes. It may panic if the page is corrupt.
func pageSum(sum uint32, page []byte) uint32 {
	n, err := boltfile.ParseNode(page)
	if err != nil {
		free, _ := boltfile.FreePages(page)
		return bytesutil.CRC32C(bytesutil.CRC32C(sum, page[:boltfile.PageHeader]), free)
	}
	if !n.Leaf {
		return bytesutil.CRC32C(sum, page[:n.KeyEnd(n.Count-1)])
	}
	sum = bytesutil.CRC32C(sum, page[:boltfile.PageHeader+n.Count*boltfile.ElementSize])
	for i := range n.Count {
		key, value, isBucket := n.Record(i)
		end := n.KeyEnd(i)
		sum = bytesutil.CRC32C(sum, page[end-len(key):end+sumsSize]) // a bucket has its root's ID instead of checksums
		if isBucket && len(value) > boltfile.BucketHeader {
			sum = pageSum(sum, value[boltfile.BucketHeader:]) // its inline root
		}
	}
	return sum
}
