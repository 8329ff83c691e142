package edgedb

import (
	"crypto/sha256"
	"encoding/binary"
	"hash/maphash"
)

// treap is an immutable search tree of catalog entries, ordered by name. The nil treap is empty.
//
// Each entry has a higher priority than those below it, and the priority is a hash of its name. The
// shape of a tree therefore depends only on its names, and not on the order of their changes. Two
// trees that differ in a few entries differ only on the paths to them, even if they were built
// separately, and the digests of their subtrees lead a comparison along those paths.
type treap struct {
	*item
	left, right *treap
	tally
}

// item is an entry with the hashes that a treap needs.
type item struct {
	Entry
	digest, priority uint64
}

// prioritySeed is random, so that no choice of names can unbalance a tree.
var prioritySeed = maphash.MakeSeed()

func newItem(e Entry) *item {
	sum := sha256.Sum256(AppendEntry(nil, e))
	return &item{e, binary.BigEndian.Uint64(sum[:]), maphash.String(prioritySeed, e.Name)}
}

// outranks reports whether i belongs above other. It is false for items with the same name.
func (i *item) outranks(other *item) bool {
	return i.priority > other.priority || (i.priority == other.priority && i.Name < other.Name)
}

// tally is the number of some entries, and the sum of their digests.
type tally struct {
	count int
	sum   uint64
}

func (s tally) plus(o tally) tally  { return tally{s.count + o.count, s.sum + o.sum} }
func (s tally) minus(o tally) tally { return tally{s.count - o.count, s.sum - o.sum} }

func (t *treap) total() tally {
	if t == nil {
		return tally{}
	}
	return t.tally
}

func newTreap(left *treap, i *item, right *treap) *treap {
	return &treap{i, left, right, left.total().plus(right.total()).plus(tally{1, i.digest})}
}

// withChildren returns t with the given subtrees.
func (t *treap) withChildren(left, right *treap) *treap {
	if left == t.left && right == t.right {
		return t
	}
	return newTreap(left, t.item, right)
}

// buildTreap returns the tree of items whose names are distinct and ascending.
func buildTreap(items []*item) *treap {
	if len(items) == 0 {
		return nil
	}
	top := 0
	for i := range items {
		if items[i].outranks(items[top]) {
			top = i
		}
	}
	return newTreap(buildTreap(items[:top]), items[top], buildTreap(items[top+1:]))
}

func (t *treap) get(name string) *item {
	for t != nil {
		switch {
		case name < t.Name:
			t = t.left
		case name > t.Name:
			t = t.right
		default:
			return t.item
		}
	}
	return nil
}

// split returns the entries before a name, the entry with that name or nil, and the entries after it.
func (t *treap) split(name string) (before *treap, at *item, after *treap) {
	switch {
	case t == nil:
		return nil, nil, nil
	case name < t.Name:
		before, at, after = t.left.split(name)
		return before, at, t.withChildren(after, t.right)
	case name > t.Name:
		before, at, after = t.right.split(name)
		return t.withChildren(t.left, before), at, after
	}
	return t.left, t.item, t.right
}

// union returns the entries of both trees. An entry of newer replaces that of t with the same name.
func (t *treap) union(newer *treap) *treap {
	switch {
	case t == nil:
		return newer
	case newer == nil:
		return t
	case t.outranks(newer.item):
		// newer cannot have t's name, which would outrank its root.
		before, _, after := newer.split(t.Name)
		return t.withChildren(t.left.union(before), t.right.union(after))
	}
	before, _, after := t.split(newer.Name)
	return newer.withChildren(before.union(newer.left), after.union(newer.right))
}

// without returns t without the entry that has the given name.
func (t *treap) without(name string) *treap {
	switch {
	case t == nil:
		return nil
	case name < t.Name:
		return t.withChildren(t.left.without(name), t.right)
	case name > t.Name:
		return t.withChildren(t.left, t.right.without(name))
	}
	return t.left.union(t.right)
}

// appendDiffering appends, in ascending order, the names whose entries differ between two trees.
func appendDiffering(names []string, a, b *treap) []string {
	if a.total() == b.total() {
		return names
	}
	if a == nil || (b != nil && b.outranks(a.item)) {
		a, b = b, a
	}
	before, at, after := b.split(a.Name)
	names = appendDiffering(names, a.left, before)
	if at == nil || at.digest != a.digest {
		names = append(names, a.Name)
	}
	return appendDiffering(names, a.right, after)
}

// before returns the tally of the entries whose names are less than the given one.
func (t *treap) before(name string) (s tally) {
	for t != nil {
		if t.Name < name {
			s, t = s.plus(t.tally).minus(t.right.total()), t.right
		} else {
			t = t.left
		}
	}
	return s
}

// within returns the tally of the entries in a range.
func (t *treap) within(r NameRange) tally {
	if r.To == "" {
		return t.total().minus(t.before(r.From))
	}
	return t.before(r.To).minus(t.before(r.From))
}

// nameAt returns the name of the entry that has the given number of entries before it.
func (t *treap) nameAt(rank int) string {
	switch n := t.left.total().count; {
	case rank < n:
		return t.left.nameAt(rank)
	case rank > n:
		return t.right.nameAt(rank - n - 1)
	}
	return t.Name
}

// treapCursor is a position in a treap. It lists the nodes that are yet to be visited on the path to
// the current one, which is the last. It is empty at the end of the tree.
type treapCursor []*treap

// seek descends into t, to its first entry whose name is at least the given one.
func (c *treapCursor) seek(t *treap, name string) {
	for t != nil {
		if t.Name < name {
			t = t.right
		} else {
			*c, t = append(*c, t), t.left
		}
	}
}

func (c treapCursor) current() *treap { return c[len(c)-1] }

func (c *treapCursor) next() {
	t := c.current()
	*c = (*c)[:len(*c)-1]
	c.seek(t.right, "")
}
