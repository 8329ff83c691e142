package pages

import (
	"bytes"
	"os"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/boltfile"
)

// BulkFile writes a bbolt file sequentially, from tables whose records arrive in ascending order.
// It never searches, splits or moves a page, and it writes each page once. The file cannot be read
// before Seal, and is an ordinary bbolt file afterwards. Package boltfile describes the layout.
//
// The pages of different tables are interleaved in the order in which they were filled. The file
// satisfies bbolt's invariants: each page is used once, keys ascend, and a branch has at least two
// children, each listed under its first key.
type BulkFile struct {
	f        *os.File
	pageSize int
	pages    uint64   // number of pages allocated
	out      []byte   // the last allocated pages, not yet written
	sums     []uint32 // checksums of the written pages
}

// bulkWrite is the number of bytes that are buffered before a write.
const bulkWrite = 1 << 20

// emptyBucket is an empty inline bucket as it is stored in its parent's leaf: a bucket header
// followed by an empty leaf.
var emptyBucket = func() []byte {
	b := make([]byte, boltfile.BucketHeader+boltfile.PageHeader)
	boltfile.ByteOrder.PutUint16(b[boltfile.BucketHeader+8:], boltfile.LeafPage)
	return b
}()

// NewBulkFile returns a BulkFile that writes to the empty file f. The caller remains responsible
// for closing f.
func NewBulkFile(f *os.File) *BulkFile {
	return &BulkFile{f: f, pageSize: os.Getpagesize(), pages: 2} // the two meta pages are written last
}

// page allocates enough zeroed, contiguous pages for size bytes. The caller must fill them before
// the next call.
func (b *BulkFile) page(size int) (id uint64, page []byte, err error) {
	if len(b.out) >= bulkWrite {
		if err := b.flush(); err != nil {
			return 0, nil, err
		}
	}
	n, have := (size+b.pageSize-1)/b.pageSize, len(b.out)
	b.out = append(b.out, make([]byte, n*b.pageSize)...)
	id, page = b.pages, b.out[have:]
	b.pages += uint64(n)
	boltfile.ByteOrder.PutUint64(page, id)
	boltfile.ByteOrder.PutUint32(page[12:], uint32(n-1))
	return id, page, nil
}

// flush writes the allocated pages and records their checksums.
func (b *BulkFile) flush() error {
	at := int64(b.pages)*int64(b.pageSize) - int64(len(b.out))
	for i := 0; i < len(b.out); i += b.pageSize {
		b.sums = append(b.sums, pageSum(b.out[i:i+b.pageSize]))
	}
	_, err := b.f.WriteAt(b.out, at)
	b.out = b.out[:0]
	return err
}

// BulkBucket gives a table its name in the file.
type BulkBucket struct {
	Name  []byte
	Table *BulkTable
}

// Seal writes the remaining pages, the root bucket that lists the tables, and the meta pages. The
// names of the tables must ascend. Seal does not sync the file.
func (b *BulkFile) Seal(tables []BulkBucket) error {
	top := b.plain(1)
	for _, t := range tables {
		root, err := t.Table.finish()
		if err != nil {
			return err
		}
		bucket := make([]byte, boltfile.BucketHeader)
		boltfile.ByteOrder.PutUint64(bucket, root)
		if err := top.add(t.Name, bucket, boltfile.BucketElement); err != nil {
			return err
		}
	}
	root, err := top.finish()
	if err != nil {
		return err
	}
	free, page, err := b.page(boltfile.PageHeader) // an empty freelist
	if err != nil {
		return err
	}
	boltfile.ByteOrder.PutUint16(page[8:], boltfile.FreelistPage)
	if err := b.flush(); err != nil {
		return err
	}
	metas := make([]byte, 2*b.pageSize)
	for i := range 2 {
		encodeHeader(metas[i*b.pageSize:], uint64(i), boltfile.Meta{PageSize: int64(b.pageSize), Root: root, Freelist: free, Pages: b.pages, TxID: uint64(i)})
	}
	_, err = b.f.WriteAt(metas, 0)
	return err
}

// BulkTable is a table of a BulkFile. It fills one page at a time on each level of its tree. Level
// 0 holds the leaves.
type BulkTable struct {
	file   *BulkFile
	full   int // size in bytes at which a page is full
	levels []bulkNode
	// Records is the number of records added by Put.
	Records uint64
}

// bulkNode buffers the elements of one page, plus up to two elements of the next page.
type bulkNode struct {
	items []bulkItem
	data  []byte // keys and values
	// fits is the number of items that fit into the page, or 0 while all of them fit.
	fits int
}

type bulkItem struct {
	at, key, value uint32 // offset of the key in data; lengths of the key and the value
	flags          uint32 // leaves only
	child          uint64 // branches only
}

// minPageElements is the minimum number of elements in a page other than a root. bbolt cannot merge
// a smaller page with its sibling. A page overflows into following pages if necessary.
const minPageElements = 2

// Table returns a new table that already contains the placeholder with which every table starts
// (see tableMark). fill is the fraction of each page to use.
func (b *BulkFile) Table(fill float64) *BulkTable {
	t := b.plain(fill)
	t.levels[0].append(bulkItem{flags: boltfile.BucketElement}, tableMark, emptyBucket, t.full)
	return t
}

func (b *BulkFile) plain(fill float64) *BulkTable {
	return &BulkTable{file: b, full: int(fill * float64(b.pageSize)), levels: make([]bulkNode, 1)}
}

// Put adds a record. Its key must be greater than all earlier keys. Put copies key and value.
func (t *BulkTable) Put(key, value []byte) error {
	leaf := &t.levels[0]
	last := leaf.items[len(leaf.items)-1] // there is always at least the mark
	if bytes.Compare(key, leaf.keyOf(last)) <= 0 {
		return command.ErrCorrupt.With("key %q comes after the place it belongs to", key)
	}
	t.Records++
	return t.add(key, value, 0)
}

func (t *BulkTable) add(key, value []byte, flags uint32) error {
	t.levels[0].append(bulkItem{flags: flags}, key, value, t.full)
	return t.closeFullPages(0)
}

// closeFullPages writes the level's page once it is full and the next page has its minimum number
// of elements.
func (t *BulkTable) closeFullPages(level int) error {
	n := &t.levels[level]
	if n.fits == 0 || len(n.items) < n.fits+minPageElements {
		return nil
	}
	return t.closePage(level, n.fits)
}

// closePage writes the given number of items from the front of a level's buffer as a page, and
// links that page into the level above.
func (t *BulkTable) closePage(level, items int) error {
	id, err := t.write(level, items)
	if err != nil {
		return err
	}
	if level+1 == len(t.levels) {
		t.levels = append(t.levels, bulkNode{})
	}
	n := &t.levels[level]
	t.levels[level+1].append(bulkItem{child: id}, n.keyOf(n.items[0]), nil, t.full)
	n.drop(items)
	return t.closeFullPages(level + 1)
}

// finish writes all remaining pages and returns the ID of the root page.
func (t *BulkTable) finish() (root uint64, err error) {
	for level := 0; ; level++ {
		n := &t.levels[level]
		if n.fits > 0 && len(n.items) >= 2*minPageElements { // leave enough elements for the last page
			if err := t.closePage(level, len(n.items)-minPageElements); err != nil {
				return 0, err
			}
			n = &t.levels[level]
		}
		if level+1 == len(t.levels) {
			return t.write(level, len(n.items))
		}
		if err := t.closePage(level, len(n.items)); err != nil {
			return 0, err
		}
	}
}

// write writes the given number of items from the front of a level's buffer as a page.
func (t *BulkTable) write(level, items int) (id uint64, err error) {
	n := &t.levels[level]
	data := n.data[:n.end(items)]
	id, page, err := t.file.page(boltfile.PageHeader + items*boltfile.ElementSize + len(data))
	if err != nil {
		return 0, err
	}
	flag := uint16(boltfile.BranchPage)
	if level == 0 {
		flag = boltfile.LeafPage
	}
	boltfile.ByteOrder.PutUint16(page[8:], flag)
	boltfile.ByteOrder.PutUint16(page[10:], uint16(items))
	heads := page[boltfile.PageHeader:]
	for i := range n.items[:items] {
		item, head := &n.items[i], heads[i*boltfile.ElementSize:]
		pos := item.at + uint32((items-i)*boltfile.ElementSize) // relative to the element's header
		if level == 0 {
			boltfile.ByteOrder.PutUint32(head, item.flags)
			boltfile.ByteOrder.PutUint32(head[4:], pos)
			boltfile.ByteOrder.PutUint32(head[8:], item.key)
			boltfile.ByteOrder.PutUint32(head[12:], item.value)
		} else {
			boltfile.ByteOrder.PutUint32(head, pos)
			boltfile.ByteOrder.PutUint32(head[4:], item.key)
			boltfile.ByteOrder.PutUint64(head[8:], item.child)
		}
	}
	copy(heads[items*boltfile.ElementSize:], data)
	return id, nil
}

// append adds an item. full is the size in bytes at which a page is full.
func (n *bulkNode) append(item bulkItem, key, value []byte, full int) {
	item.at, item.key, item.value = uint32(len(n.data)), uint32(len(key)), uint32(len(value))
	n.items = append(n.items, item)
	n.data = append(append(n.data, key...), value...)
	if n.fits == 0 && len(n.items) > minPageElements && boltfile.PageHeader+len(n.items)*boltfile.ElementSize+len(n.data) > full {
		n.fits = len(n.items) - 1
	}
}

// drop removes the first items.
func (n *bulkNode) drop(items int) {
	end := n.end(items)
	n.items = n.items[:copy(n.items, n.items[items:])]
	n.data = n.data[:copy(n.data, n.data[end:])]
	for i := range n.items {
		n.items[i].at -= end
	}
	n.fits = 0
}

// end returns the offset in n.data just after the given number of items.
func (n *bulkNode) end(items int) uint32 {
	if items == len(n.items) {
		return uint32(len(n.data))
	}
	return n.items[items].at
}

func (n *bulkNode) keyOf(item bulkItem) []byte { return n.data[item.at : item.at+item.key] }
