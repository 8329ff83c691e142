// Package boltfile reads and verifies bbolt files without going through bbolt.
//
// bbolt trusts the data that it reads, so a truncated file or a corrupt page crashes the process.
// It also locks every file that it opens. This package checks every offset and never writes. It
// also exports bbolt's page layout, for code that writes pages in bulk or keeps page checksums.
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
// bbolt panic or cause a memory fault. Guard recovers from both and returns command.ErrDamaged.
func Guard(path string, use func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			err = command.ErrDamaged.With("%s: %v", filepath.Base(path), r)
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
	return m, ByteOrder.Uint32(meta) == Magic && ByteOrder.Uint32(meta[4:]) == Version && m.Sum == sum.Sum64() &&
		m.PageSize >= 1<<10 && m.Pages >= 2 && m.Pages < 1<<48
}

// ErrPage reports a malformed page.
var ErrPage = errors.New("has a corrupt page")

// Get returns the value of key in a top-level bucket, or nil if the bucket or key does not exist.
func (p *File) Get(bucket, key string) ([]byte, error) {
	root, err := p.Page(p.Root)
	if err != nil {
		return nil, err
	}
	b, isBucket, err := p.find(root, bucket)
	if err != nil || b == nil {
		return nil, err
	}
	if !isBucket || len(b) < BucketHeader {
		return nil, ErrPage
	}
	top := b[BucketHeader:] // a small bucket is stored inline in its parent's leaf
	if id := ByteOrder.Uint64(b); id != 0 {
		if top, err = p.Page(id); err != nil {
			return nil, err
		}
	}
	v, isBucket, err := p.find(top, key)
	if err == nil && isBucket {
		err = ErrPage
	}
	return v, err
}

// find looks up key in the tree whose root is page.
func (p *File) find(page []byte, key string) (value []byte, isBucket bool, err error) {
	for range MaxDepth {
		leaf, count, err := Elements(page)
		if err != nil {
			return nil, false, err
		}
		next, found := uint64(0), false
		for i := range count {
			e, err := ElementAt(page, leaf, i)
			switch {
			case err != nil:
				return nil, false, err
			case leaf && string(e.Key) == key:
				return bytes.Clone(e.Value), e.Bucket, nil
			case !leaf && string(e.Key) <= key:
				next, found = e.Child, true
			}
		}
		if !found {
			return nil, false, nil
		}
		if page, err = p.Page(next); err != nil {
			return nil, false, err
		}
	}
	return nil, false, ErrPage
}

// Elements parses the header of a leaf or branch page. It returns whether the page is a leaf, and
// its number of elements.
func Elements(page []byte) (leaf bool, count int, err error) {
	if len(page) < PageHeader {
		return false, 0, ErrPage
	}
	flags, count := ByteOrder.Uint16(page[8:]), int(ByteOrder.Uint16(page[10:]))
	if flags != LeafPage && flags != BranchPage || PageHeader+count*ElementSize > len(page) {
		return false, 0, ErrPage
	}
	return flags == LeafPage, count, nil
}

// An Element is one element of a leaf or branch page. Its slices share memory with the page.
type Element struct {
	Key    []byte
	Value  []byte // only in a leaf
	Bucket bool   // only in a leaf; the value is a bucket
	Child  uint64 // only in a branch; ID of the child page
}

// ElementAt parses element i of a page. i must be less than the count that Elements returned.
func ElementAt(page []byte, leaf bool, i int) (e Element, err error) {
	head := page[PageHeader+i*ElementSize:]
	var pos, ksize, vsize int
	if leaf {
		e.Bucket = ByteOrder.Uint32(head)&BucketElement != 0
		pos, ksize, vsize = int(ByteOrder.Uint32(head[4:])), int(ByteOrder.Uint32(head[8:])), int(ByteOrder.Uint32(head[12:]))
	} else {
		pos, ksize, e.Child = int(ByteOrder.Uint32(head)), int(ByteOrder.Uint32(head[4:])), ByteOrder.Uint64(head[8:])
	}
	if pos+ksize+vsize > len(head) {
		return e, ErrPage
	}
	e.Key, e.Value = head[pos:pos+ksize], head[pos+ksize:pos+ksize+vsize]
	return e, nil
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
	off := int64(id) * p.PageSize
	if p.data != nil {
		page := p.data[off:]
		n := (int64(ByteOrder.Uint32(page[12:])) + 1) * p.PageSize
		if ByteOrder.Uint64(page) != id || n > int64(len(page)) {
			return nil, ErrPage
		}
		return page[:n], nil
	}
	var head [PageHeader]byte
	if _, err := p.f.ReadAt(head[:], off); err != nil {
		return nil, err
	}
	n := (int64(ByteOrder.Uint32(head[12:])) + 1) * p.PageSize
	if ByteOrder.Uint64(head[:]) != id || n > most || off+n > p.Size {
		return nil, ErrPage
	}
	b := make([]byte, n)
	_, err := p.f.ReadAt(b, off)
	return b, err
}
