package boltfile

import "bytes"

// A Source supplies the pages of a Tree, and decides how they are verified.
type Source interface {
	// Page returns a page together with its overflow pages.
	Page(id uint64) ([]byte, error)
	// Corrupt returns the error for a page in which the walk has found a problem.
	Corrupt(id uint64, problem string) error
}

// A Tree is the B+tree of one bucket.
type Tree struct {
	Source Source
	// Root is the ID of the root page. RootPage, unless it is nil, takes the place of that page.
	Root     uint64
	RootPage []byte
	// Trusted makes searches faster by not checking the elements that they compare. The caller must
	// recover from the panic that a malformed one may cause.
	Trusted bool
}

// load reads page id, which has depth pages above it, into n.
func (t *Tree) load(n *Node, id uint64, depth int) (err error) {
	if depth > MaxDepth {
		return t.Source.Corrupt(id, "is part of a reference cycle")
	}
	page := t.RootPage
	if depth > 0 || page == nil {
		if page, err = t.Source.Page(id); err != nil {
			return err
		}
	}
	if !n.parse(page) || (n.Count == 0 && !n.Leaf) {
		return t.Source.Corrupt(id, "is not part of a table")
	}
	n.trusted = t.Trusted
	return nil
}

func (t *Tree) malformed(n *Node) error {
	return t.Source.Corrupt(ByteOrder.Uint64(n.Page), "is malformed")
}

// Find returns the element with the given key, or the zero Element if there is none. It does not
// allocate.
func (t *Tree) Find(key []byte) (Element, error) { return t.FindNear(new(Hint), key) }

// FindNear is like Find, but starts at the hint if key is close to it, and updates the hint.
func (t *Tree) FindNear(h *Hint, key []byte) (Element, error) {
	id, depth := t.Root, 0
	if h.moveTo(key) {
		h.preload(t.Source)
		id, depth = h.branch.Child(h.branch.At), 1
	}
	var n Node
	for ; ; id, depth = n.Child(n.At), depth+1 {
		switch err := t.load(&n, id, depth); {
		case err != nil:
			return Element{}, err
		case !n.Search(key):
			return Element{}, t.malformed(&n)
		case n.Leaf && n.At < n.Count && bytes.Equal(n.Key(n.At), key):
			return n.Element(n.At)
		case n.Leaf:
			return Element{}, nil
		}
		*h = Hint{branch: n, first: n.At, furthest: n.At}
	}
}

// A Path is a position in a Tree. After an error, it ends at the last page that could be read, so
// Bounds locates the corruption and Step continues past it.
type Path struct {
	Tree
	Levels []Node // from the root downwards
}

// Last returns the lowest page of the path.
func (p *Path) Last() *Node { return &p.Levels[len(p.Levels)-1] }

func (p *Path) atLeaf() bool { return len(p.Levels) > 0 && p.Last().Leaf }

// push extends the path by the root, or by the current child of its last page. It selects that page's
// first element if by is 1, its last element if by is -1, and the place of key if by is 0.
func (p *Path) push(by int, key []byte) (err error) {
	link := Element{Child: p.Root}
	if len(p.Levels) > 0 {
		if link, err = p.Last().Element(p.Last().At); err != nil {
			return p.malformed(p.Last())
		}
	}
	var n Node
	if err := p.load(&n, link.Child, len(p.Levels)); err != nil {
		return err
	}
	if by < 0 {
		n.At = n.Count - 1
	}
	valid := by != 0 || n.Search(key)
	p.Levels = append(p.Levels, n)
	if !valid {
		return p.malformed(&n)
	}
	return nil
}

// Descend extends the path by one page, and selects the place of key in it.
func (p *Path) Descend(key []byte) error { return p.push(0, key) }

// Seek moves to the place of key, which may be just after the last element of a leaf.
func (p *Path) Seek(key []byte) (err error) {
	for p.Levels = p.Levels[:0]; err == nil && !p.atLeaf(); {
		err = p.Descend(key)
	}
	return err
}

// Start moves to the first element if by is 1, and to the last one if by is -1. It returns false if
// the tree is empty.
func (p *Path) Start(by int) (found bool, err error) {
	p.Levels = p.Levels[:0]
	return p.enter(by)
}

// enter is like Start, for the subtree that the path selects.
func (p *Path) enter(by int) (found bool, err error) {
	for !p.atLeaf() {
		if err := p.push(by, nil); err != nil {
			return false, err
		}
	}
	if p.Last().Count == 0 {
		return p.Step(by)
	}
	return true, nil
}

// Step moves to the next element if by is 1, and to the previous one if by is -1. If there is none,
// it stays and returns false.
func (p *Path) Step(by int) (moved bool, err error) {
	for depth := len(p.Levels) - 1; depth >= 0; depth-- {
		n := &p.Levels[depth]
		if to := n.At + by; to < 0 || to >= n.Count {
			continue
		}
		n.At += by
		if n.Leaf {
			return true, nil
		}
		p.Levels = p.Levels[:depth+1]
		return p.enter(by)
	}
	return false, nil
}

// Walk calls visit for each page below the path, parents first. An empty path walks the whole tree.
// During each call, the path ends at the visited page.
func (p *Path) Walk(visit func(*Node) error) error {
	depth := len(p.Levels)
	err := p.push(1, nil)
	if err == nil {
		err = visit(p.Last())
	}
	for i := 0; err == nil && !p.Levels[depth].Leaf && i < p.Levels[depth].Count; i++ {
		p.Levels = p.Levels[:depth+1]
		p.Last().At = i
		err = p.Walk(visit)
	}
	return err
}

// Bounds returns the key range of the subtree that the branches among levels select. A nil bound is
// open.
func Bounds(levels []Node) (from, to []byte) {
	for i := range levels {
		n := &levels[i]
		if !n.Leaf && n.At > 0 {
			from = n.Key(n.At)
		}
		if !n.Leaf && n.At+1 < n.Count {
			to = n.Key(n.At + 1)
		}
	}
	return from, to
}
