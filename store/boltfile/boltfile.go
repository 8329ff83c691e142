// Package boltfile reads and verifies bbolt files without going through bbolt.
//
// bbolt trusts the data that it reads, so a truncated file or a corrupt page crashes the process.
// It also locks every file that it opens. This package checks every offset and never writes. It
// also exports bbolt's page layout, for code that writes pages in bulk or keeps page checksums.
//
// Tree and Path search and iterate over the pages of a bucket. A member's state, an edge's replica and
// File all read through them, each with its own Source.
package boltfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"os"
	"path/filepath"
	"runtime/debug"
	"unsafe"

	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/command"
)

// A File is a bbolt file that is open for reading.
//
// The file consists of pages of equal size. Each page starts with its ID (8 bytes), flags (2), an
// element count (2) and the number of overflow pages that follow it (4). Pages 0 and 1 are meta
// pages, of which the valid one with the higher transaction ID is current. Integers use the
// machine's byte order.
type File struct {
	f    *os.File
	Size int64  // file size in bytes
	data []byte // the memory-mapped file; set only during verify
	Meta
}

// Meta holds the fields of a meta page. A bbolt file has two of them.
type Meta struct {
	PageSize int64
	Root     uint64 // page ID of the root bucket
	Freelist uint64 // page ID of the freelist, or NoFreelist
	Pages    uint64 // all pages in use have a lower ID
	TxID     uint64
	Sum      uint64 // checksum of the meta page
}

// The magic number and format version at the start of a meta page.
const (
	Magic   = 0xED0CDAED
	Version = 2
)

// Sizes in bytes of the fixed parts of a page.
const (
	PageHeader   = 16
	MetaSize     = 64
	ElementSize  = 16 // an element's header, without key and value
	BucketHeader = 16 // a bucket's header, in its parent's leaf
)

// The page types, as stored in a page's flags.
const (
	BranchPage   = 0x01
	LeafPage     = 0x02
	MetaPage     = 0x04
	FreelistPage = 0x10
)

const (
	// BucketElement is the flag for a leaf element whose value is a bucket.
	BucketElement = 0x01
	// NoFreelist is the value of Meta.Freelist if the file does not store a freelist.
	NoFreelist = 1<<64 - 1
	// MaxDepth is the maximum depth to which a tree is followed.
	MaxDepth = 32
	maxRead  = 64 << 20 // size limit for Page, including overflow pages
)

// ByteOrder is the byte order of all integers in a bbolt file, which is the machine's native order.
var ByteOrder = binary.NativeEndian

// Check returns an error if the bbolt file at path is missing, has no valid meta page, or is
// shorter than its meta page says.
func Check(path string) error {
	p, err := Open(path)
	if err != nil {
		return err
	}
	return p.Close()
}

// CheckMetas returns an error if either of the file's two meta pages is invalid. bbolt would
// silently use the other one, which may be one transaction out of date.
func CheckMetas(path string) error {
	p, err := Open(path)
	if err != nil {
		return err
	}
	defer p.Close()
	for i := range int64(2) {
		if _, ok, err := p.ReadMeta(i * p.PageSize); err != nil {
			return err
		} else if !ok {
			return errors.New("one of its two headers is corrupt, so its last write may be lost")
		}
	}
	return nil
}

// Guard calls the given function, which accesses the bbolt file at path. Corrupt pages can make
// bbolt panic or cause a memory fault. Guard recovers from both and returns command.ErrCorrupt.
func Guard(path string, use func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			err = command.ErrCorrupt.With("%s: %v", filepath.Base(path), r)
		}
	}()
	return use()
}

// Open opens a bbolt file, reads its current meta page, and checks that the file is not truncated.
func Open(path string) (*File, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	p := &File{f: f}
	if err := p.readHeader(); err != nil {
		f.Close()
		return nil, err
	}
	return p, nil
}

// Close closes the file.
func (p *File) Close() error { return p.f.Close() }

// Reader returns a reader for the whole file.
func (p *File) Reader() io.Reader { return io.NewSectionReader(p.f, 0, p.Size) }

// Map maps the whole file into memory until unmap is called. Code that reads data must run inside
// Guard, because a disk read error causes a memory fault.
func (p *File) Map() (data []byte, unmap func(), err error) {
	data, err = unix.Mmap(int(p.f.Fd()), 0, int(p.Size), unix.PROT_READ, unix.MAP_SHARED)
	return data, func() { _ = unix.Munmap(data) }, err
}

func (p *File) readHeader() error {
	fi, err := p.f.Stat()
	if err != nil {
		return err
	}
	if !fi.Mode().IsRegular() {
		return errors.New("is not a file")
	}
	p.Size = fi.Size()
	if p.Size == 0 {
		return errors.New("is empty")
	}

	m0, ok0, err := p.ReadMeta(0)
	if err != nil {
		return err
	}
	var m1 Meta
	ok1 := false
	if ok0 {
		m1, ok1, err = p.ReadMeta(m0.PageSize)
	} else {
		// The first meta page is invalid, so try each possible page size to find the second.
		for size := int64(1 << 10); size <= 1<<24 && !ok1 && err == nil; size <<= 1 {
			m1, ok1, err = p.ReadMeta(size)
			ok1 = ok1 && m1.PageSize == size
		}
	}
	if err != nil {
		return err
	}

	switch {
	case ok0 && (!ok1 || m0.TxID > m1.TxID):
		p.Meta = m0
	case ok1:
		p.Meta = m1
	default:
		return errors.New("has no valid header")
	}
	if p.Pages > uint64(p.Size)/uint64(p.PageSize) {
		return fmt.Errorf("is truncated: it has %d bytes, expected at least %d", p.Size, p.Pages*uint64(p.PageSize))
	}
	return nil
}

// ReadMeta reads the meta page at the given offset. ok is false if there is no valid meta page
// there.
func (p *File) ReadMeta(off int64) (m Meta, ok bool, err error) {
	var b [PageHeader + MetaSize]byte
	if _, err := p.f.ReadAt(b[:], off); errors.Is(err, io.EOF) {
		return m, false, nil
	} else if err != nil {
		return m, false, err
	}
	m, ok = ParseMeta(b[:])
	return m, ok, nil
}

// ParseMeta parses a meta page. ok is false if the page is not a valid meta page.
func ParseMeta(page []byte) (m Meta, ok bool) {
	meta := page[PageHeader:]
	sum := fnv.New64a()
	_, _ = sum.Write(meta[:56])
	m = Meta{
		PageSize: int64(ByteOrder.Uint32(meta[8:])),
		Root:     ByteOrder.Uint64(meta[16:]),
		Freelist: ByteOrder.Uint64(meta[32:]),
		Pages:    ByteOrder.Uint64(meta[40:]),
		TxID:     ByteOrder.Uint64(meta[48:]),
		Sum:      ByteOrder.Uint64(meta[56:]),
	}
	intact := ByteOrder.Uint32(meta) == Magic && ByteOrder.Uint32(meta[4:]) == Version && m.Sum == sum.Sum64()
	plausible := m.PageSize >= 1<<10 && m.Pages >= 2 && m.Pages < 1<<48
	return m, intact && plausible
}

// ErrPage reports a malformed page.
var ErrPage = errors.New("has a corrupt page")

// Corrupt implements Source. It returns ErrPage.
func (p *File) Corrupt(uint64, string) error { return ErrPage }

// Get returns the value of key in a top-level bucket, or nil if the bucket or key does not exist.
func (p *File) Get(bucket, key string) ([]byte, error) {
	t := Tree{Source: p, Root: p.Root}
	e, err := findChecked(t, bucket)
	if err != nil || e.Key == nil {
		return nil, err
	}
	if t.Root, t.RootPage, err = e.Root(); err != nil {
		return nil, err
	}
	if e, err = findChecked(t, key); e.Bucket {
		return nil, ErrPage
	}
	return bytes.Clone(e.Value), err
}

// findChecked is like Tree.Find, but checks every element on the way. It reads each page from its start,
// so that a corrupt key cannot hide another one.
func findChecked(t Tree, key string) (Element, error) {
	for p := (Path{Tree: t}); !p.atLeaf(); {
		if err := p.push(1, nil); err != nil {
			return Element{}, err
		}
		n := p.Last()
		for i := range n.Count {
			if e, err := n.Element(i); err != nil || (n.Leaf && string(e.Key) == key) {
				return e, err
			} else if string(e.Key) <= key {
				n.At = i
			}
		}
	}
	return Element{}, nil
}

// FreePages returns the page IDs stored in a freelist page, as 8 bytes each.
func FreePages(page []byte) (ids []byte, err error) {
	if ByteOrder.Uint16(page[8:]) != FreelistPage {
		return nil, ErrPage
	}
	ids, count := page[PageHeader:], uint64(ByteOrder.Uint16(page[10:]))
	if count == 0xffff { // the count did not fit in the header, so it is the first item
		count, ids = ByteOrder.Uint64(ids), ids[8:]
	}
	if count > uint64(len(ids))/8 {
		return nil, ErrPage
	}
	return ids[:8*count], nil
}

// CountFree returns the number of pages on the freelist, including pages that readers may still be
// using.
func (p *File) CountFree() (n uint64, err error) {
	if p.Freelist == NoFreelist {
		return 0, nil
	}
	if p.Freelist >= p.Pages {
		return 0, ErrPage
	}
	var head [PageHeader + 8]byte
	if _, err := p.f.ReadAt(head[:], int64(p.Freelist)*p.PageSize); err != nil {
		return 0, err
	}
	if ByteOrder.Uint64(head[:]) != p.Freelist || ByteOrder.Uint16(head[8:]) != FreelistPage {
		return 0, ErrPage
	}
	if n = uint64(ByteOrder.Uint16(head[10:])); n == 0xffff {
		n = ByteOrder.Uint64(head[PageHeader:]) // the count did not fit in the header
	}
	if n > p.Pages {
		return 0, ErrPage
	}
	return n, nil
}

// Page reads a page together with its overflow pages.
func (p *File) Page(id uint64) ([]byte, error) { return p.PageWithin(id, maxRead) }

// PageWithin is like Page, but uses the given size limit, in bytes, instead of the default.
func (p *File) PageWithin(id uint64, most int64) ([]byte, error) {
	if id >= p.Pages {
		return nil, ErrPage
	}
	if p.data != nil {
		return MappedPage(p.data, uint64(p.PageSize), id)
	}
	off := int64(id) * p.PageSize
	var head [PageHeader]byte
	if _, err := p.f.ReadAt(head[:], off); err != nil {
		return nil, err
	}
	n := int64(Span(head[:])) * p.PageSize
	if ByteOrder.Uint64(head[:]) != id || n > most || off+n > p.Size {
		return nil, ErrPage
	}
	b := make([]byte, n)
	_, err := p.f.ReadAt(b, off)
	return b, err
}

// Span returns the number of pages that a page occupies, including its overflow pages.
func Span(page []byte) uint64 { return 1 + uint64(ByteOrder.Uint32(page[12:])) }

// MappedPage returns a page of the mapped file data, together with its overflow pages.
func MappedPage(data []byte, pageSize, id uint64) ([]byte, error) {
	if id >= uint64(len(data))/pageSize {
		return nil, ErrPage
	}
	page := data[id*pageSize:]
	size := Span(page) * pageSize
	if ByteOrder.Uint64(page) != id || size > uint64(len(page)) {
		return nil, ErrPage
	}
	return page[:size], nil
}

// Mapping returns bbolt's own mapping of a file, up to the last page that was ever used. It is valid
// until tx commits or ends.
func Mapping(tx *bbolt.Tx) (data []byte, pageSize uint64) {
	info := tx.DB().Info()
	start := *(**byte)(unsafe.Pointer(&info.Data)) // the mapping is outside Go's heap
	return unsafe.Slice(start, tx.Size()), uint64(info.PageSize)
}
