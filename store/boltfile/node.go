package boltfile

import "bytes"

// A Node is a branch or leaf page, together with a position in it.
type Node struct {
	Page    []byte
	Count   int // number of elements
	At      int // index of the current element
	Leaf    bool
	trusted bool // Tree.Trusted
}

// ParseNode parses the header of a branch or leaf page.
func ParseNode(page []byte) (n Node, err error) {
	if !n.parse(page) {
		return Node{}, ErrPage
	}
	return n, nil
}

func (n *Node) parse(page []byte) bool {
	if len(page) < PageHeader {
		return false
	}
	flags := ByteOrder.Uint16(page[8:])
	n.Page, n.Count, n.Leaf = page, int(ByteOrder.Uint16(page[10:])), flags == LeafPage
	return (n.Leaf || flags == BranchPage) && PageHeader+n.Count*ElementSize <= len(page)
}

// An Element is one element of a leaf or branch page. Its slices share memory with the page.
type Element struct {
	Key    []byte
	Value  []byte // only in a leaf
	Bucket bool   // only in a leaf; the value is a bucket
	Child  uint64 // only in a branch; ID of the child page
}

// Root returns the root page of the bucket that e holds. A small bucket is stored inline in its
// parent's leaf, and has the ID 0.
func (e *Element) Root() (id uint64, inline []byte, err error) {
	if !e.Bucket || len(e.Value) < BucketHeader {
		return 0, nil, ErrPage
	}
	if id = ByteOrder.Uint64(e.Value); id == 0 {
		inline = e.Value[BucketHeader:]
	}
	return id, inline, nil
}

// isValid reports whether element i lies within the page. The header of a leaf's element has the flags,
// the offset, the key size and the value size. That of a branch has the offset, the key size and the child.
func (n *Node) isValid(i int) bool {
	e := n.Page[PageHeader+i*ElementSize:]
	field := func(at int) uint64 { return uint64(ByteOrder.Uint32(e[at:])) }
	if !n.Leaf {
		return field(0)+field(4) <= uint64(len(e))
	}
	return field(4)+field(8)+field(12) <= uint64(len(e))
}

// Element checks and parses element i.
func (n *Node) Element(i int) (e Element, err error) {
	switch {
	case !n.isValid(i):
		err = ErrPage
	case n.Leaf:
		e.Key, e.Value, e.Bucket = n.Record(i)
	default:
		e.Key, e.Child = n.Key(i), n.Child(i)
	}
	return e, err
}

// Key returns the key of element i. Unlike Element, it may panic if the page is corrupt.
func (n *Node) Key(i int) []byte {
	e := n.Page[PageHeader+i*ElementSize:]
	from, size := ByteOrder.Uint32(e), ByteOrder.Uint32(e[4:])
	if n.Leaf {
		from, size = size, ByteOrder.Uint32(e[8:])
	}
	return e[from : from+size : from+size]
}

// KeyEnd returns the offset in the page at which the key of element i ends. In a leaf, the value begins there.
func (n *Node) KeyEnd(i int) int {
	at := PageHeader + i*ElementSize
	e := n.Page[at:]
	if n.Leaf {
		e = e[4:]
	}
	return at + int(ByteOrder.Uint32(e)) + int(ByteOrder.Uint32(e[4:]))
}

// Record returns element i of a leaf. Unlike Element, it may panic if the page is corrupt.
func (n *Node) Record(i int) (k, v []byte, bucket bool) {
	e := n.Page[PageHeader+i*ElementSize:]
	from := ByteOrder.Uint32(e[4:])
	value := from + ByteOrder.Uint32(e[8:])
	end := value + ByteOrder.Uint32(e[12:])
	return e[from:value:value], e[value:end:end], ByteOrder.Uint32(e)&BucketElement != 0
}

// Child returns the page ID in element i of a branch.
func (n *Node) Child(i int) uint64 { return ByteOrder.Uint64(n.Page[PageHeader+i*ElementSize+8:]) }

// Check returns ErrPage if any element is malformed.
func (n *Node) Check() error {
	for i := range n.Count {
		if !n.isValid(i) {
			return ErrPage
		}
	}
	return nil
}

// Search selects the first element of a leaf that is at or after key, or the child of a branch that
// covers key. It compares the same elements as bbolt, so both agree even if the keys are out of order.
// It returns false if one of those elements is malformed.
func (n *Node) Search(key []byte) bool {
	low, exact, valid := 0, false, true
	for high := n.Count; low < high; {
		mid := int(uint(low+high) / 2)
		var k []byte
		if n.trusted || n.isValid(mid) {
			k = n.Key(mid)
		} else {
			valid = false
		}
		if order := bytes.Compare(k, key); order < 0 {
			low = mid + 1
		} else {
			high, exact = mid, exact || order == 0
		}
	}
	n.At = low
	if !n.Leaf && !exact && low > 0 {
		n.At--
	}
	return valid
}

// EachReference calls fn with each child of a branch, or with the root page of each bucket in a leaf
// that is not inline. It stops at the first error.
func (n *Node) EachReference(fn func(id uint64) error) error {
	for i := range n.Count {
		e, err := n.Element(i)
		if e.Bucket {
			e.Child, _, err = e.Root()
		}
		if err == nil && (!n.Leaf || e.Child != 0) {
			err = fn(e.Child)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
