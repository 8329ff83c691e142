//go:build linux

package faultfs

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"syscall"
)

// Kind is a kind of modifying operation.
type Kind uint8

// The kinds of operation.
const (
	Write Kind = iota + 1
	Truncate
	Fallocate
	Fsync
	Create
	Mkdir
	Rename
	Unlink
	Rmdir
	FsyncDir
	// These two kinds appear only in the journal. The kind dropped records a failed Fsync, which
	// discards the unsynced pages. The kind reread records that the kernel has read such discarded
	// pages from the disk again.
	dropped
	reread
)

var kindNames = [...]string{"", "write", "truncate", "fallocate", "fsync", "create", "mkdir", "rename", "unlink", "rmdir", "fsyncdir", "failed fsync", "read again"}

func (k Kind) String() string { return kindNames[k] }

// allocates reports whether an operation of this kind can fail with ENOSPC.
func (k Kind) allocates() bool {
	return k == Write || k == Fallocate || k == Create || k == Mkdir
}

// operation is one entry of the journal. Replaying the same operations on the same tree gives the
// same result.
type operation struct {
	kind     Kind
	ino      uint64 // the file, or the directory that contains name
	name     string
	to       uint64 // destination directory of a rename
	newName  string
	off, end int64 // range of a write or fallocate; for a truncate, end is the new length
	data     []byte
	mode     uint32
	failed   bool // a failed operation has no effect, unless it is an fsync or a torn write
}

// tree holds the contents of a file system, both the visible and the durable state.
type tree struct {
	nodes map[uint64]*node // by inode number
	last  uint64           // highest number in use
	// pending lists the directory changes that are not durable yet, oldest first.
	pending []*dirChange
}

const rootIno = 1

type node struct {
	ino  uint64
	mode uint32 // includes the file type
	name string // most recent name, for traces

	// For a directory, the visible and the durable entries.
	names, durableNames map[string]uint64

	// For a file, the visible and the durable contents.
	now, durable image
	dirty        map[int64]bool // pages that the next fsync makes durable
	// lost holds the pages that a failed fsync dropped. Reads from the kernel's cache still return
	// the written data, but reads from the disk do not.
	lost map[int64]bool
	// versions holds every version of each page since it last became durable, oldest first. sizes
	// does the same for the file's length.
	versions map[int64][]*page
	sizes    []int64
}

// image is the contents of a file. Missing pages read as zeros.
type image struct {
	pages map[int64]*page
	size  int64
}

const (
	pageSize   = 4096
	sectorSize = 512
)

// page is one page of a file. It is immutable once it is part of an image.
type page [pageSize]byte

// slot identifies a directory entry.
type slot struct {
	dir  uint64
	name string
}

// dirChange is an atomic change to one or two directory entries.
type dirChange struct {
	set map[slot]uint64 // new inode number of each entry; 0 removes it
	by  uint64          // the directory whose sync makes it durable
}

func newTree() *tree {
	t := &tree{nodes: map[uint64]*node{}}
	t.add(syscall.S_IFDIR|0o755, "")
	return t
}

func (t *tree) add(mode uint32, name string) *node {
	t.last++
	n := &node{ino: t.last, mode: mode, name: name}
	if n.isDir() {
		n.names, n.durableNames = map[string]uint64{}, map[string]uint64{}
	} else {
		n.now.pages, n.durable.pages = map[int64]*page{}, map[int64]*page{}
		n.dirty, n.lost, n.versions = map[int64]bool{}, map[int64]bool{}, map[int64][]*page{}
	}
	t.nodes[n.ino] = n
	return n
}

func (n *node) isDir() bool { return n.mode&syscall.S_IFMT == syscall.S_IFDIR }

// lookup returns the node with the given name in a directory, or nil.
func (t *tree) lookup(dir uint64, name string) *node {
	if d := t.nodes[dir]; d != nil && d.isDir() {
		return t.nodes[d.names[name]]
	}
	return nil
}

// apply executes an operation. If the operation creates a node, apply returns it.
func (t *tree) apply(o *operation) (*node, syscall.Errno) {
	if o.failed && o.kind != dropped && o.kind != Write {
		return nil, 0
	}
	n := t.nodes[o.ino]
	if n == nil {
		return nil, syscall.ENOENT
	}
	switch o.kind {
	case Write:
		n.write(o.off, o.data)
	case Truncate:
		n.truncate(o.end)
	case Fallocate:
		if o.end > n.now.size {
			n.truncate(o.end)
		}
	case Fsync:
		n.sync()
	case dropped:
		maps.Copy(n.lost, n.dirty)
		clear(n.dirty)
	case reread:
		n.reread(o.off, o.end)
	case FsyncDir:
		for i := 0; i < len(t.pending); i++ {
			if t.pending[i].by == n.ino {
				t.commit(t.pending[i])
				i = -1 // commit has changed the list
			}
		}
	default:
		return t.changeDir(n, o)
	}
	return nil, 0
}

// changeDir executes an operation that creates, removes or renames an entry of directory d.
func (t *tree) changeDir(d *node, o *operation) (made *node, _ syscall.Errno) {
	old := t.nodes[d.names[o.name]]
	change := &dirChange{by: d.ino, set: map[slot]uint64{}}
	switch o.kind {
	case Create, Mkdir:
		if old != nil {
			return nil, syscall.EEXIST
		}
		made = t.add(o.mode, o.name)
		change.set[slot{d.ino, o.name}] = made.ino
	case Unlink, Rmdir:
		if old == nil {
			return nil, syscall.ENOENT
		}
		if o.kind == Rmdir && len(old.names) > 0 {
			return nil, syscall.ENOTEMPTY
		}
		change.set[slot{d.ino, o.name}] = 0
	case Rename:
		if old == nil || t.nodes[o.to] == nil {
			return nil, syscall.ENOENT
		}
		if into := t.lookup(o.to, o.newName); into != nil && len(into.names) > 0 {
			return nil, syscall.ENOTEMPTY
		}
		change.by = o.to
		change.set[slot{d.ino, o.name}] = 0
		change.set[slot{o.to, o.newName}] = old.ino
		old.name = o.newName
	}
	for s, ino := range change.set {
		set(t.nodes[s.dir].names, s.name, ino)
	}
	t.pending = append(t.pending, change)
	return made, 0
}

func set(names map[string]uint64, name string, ino uint64) {
	if ino == 0 {
		delete(names, name)
	} else {
		names[name] = ino
	}
}

// commit makes a directory change durable, after committing the earlier changes to the same
// entries.
func (t *tree) commit(c *dirChange) {
	for i := slices.Index(t.pending, c) - 1; i >= 0; i-- {
		p := t.pending[i]
		for s := range c.set {
			if _, shared := p.set[s]; shared {
				t.commit(p)
				i = slices.Index(t.pending, c)
				break
			}
		}
	}
	for s, ino := range c.set {
		set(t.nodes[s.dir].durableNames, s.name, ino)
	}
	i := slices.Index(t.pending, c)
	t.pending = slices.Delete(t.pending, i, i+1)
}

func (n *node) write(off int64, data []byte) {
	for len(data) > 0 {
		i, at := off/pageSize, off%pageSize
		p := new(page)
		if old := n.now.pages[i]; old != nil {
			*p = *old
		}
		k := copy(p[at:], data)
		n.put(i, p)
		off, data = off+int64(k), data[k:]
	}
	if off > n.now.size {
		n.resize(off)
	}
}

// put replaces a page.
func (n *node) put(i int64, p *page) {
	n.now.pages[i] = p
	n.dirty[i] = true
	delete(n.lost, i)
	n.versions[i] = append(n.versions[i], p)
}

func (n *node) resize(size int64) {
	n.now.size = size
	n.sizes = append(n.sizes, size)
}

func (n *node) truncate(size int64) {
	for i := range n.now.pages {
		if i*pageSize >= size {
			n.put(i, new(page))
			delete(n.now.pages, i)
		}
	}
	if p := n.now.pages[size/pageSize]; p != nil && size < n.now.size {
		cut := new(page)
		copy(cut[:size%pageSize], p[:])
		n.put(size/pageSize, cut)
	}
	n.resize(size)
}

func (n *node) sync() {
	for i := range n.dirty {
		if p := n.now.pages[i]; p != nil {
			n.durable.pages[i] = p
		} else {
			delete(n.durable.pages, i)
		}
		delete(n.versions, i)
	}
	clear(n.dirty)
	n.durable.size, n.sizes = n.now.size, nil
}

// losesIn reports whether the byte range contains a page that a failed fsync dropped.
func (n *node) losesIn(off, end int64) bool {
	for i := range n.lost {
		if i*pageSize < end && (i+1)*pageSize > off {
			return true
		}
	}
	return false
}

// reread reverts the dropped pages in the byte range to their durable contents.
func (n *node) reread(off, end int64) {
	for i := range n.lost {
		if i*pageSize >= end || (i+1)*pageSize <= off {
			continue
		}
		if p := n.durable.pages[i]; p != nil {
			n.now.pages[i] = p
		} else {
			delete(n.now.pages, i)
		}
		delete(n.lost, i)
	}
}

// read copies file data at off into b, and returns the number of bytes copied.
func (n *node) read(b []byte, off int64) int {
	if off >= n.now.size {
		return 0
	}
	b = b[:min(int64(len(b)), n.now.size-off)]
	for done := 0; done < len(b); {
		i, at := (off+int64(done))/pageSize, (off+int64(done))%pageSize
		var k int
		if p := n.now.pages[i]; p != nil {
			k = copy(b[done:], p[at:])
		} else {
			k = min(len(b)-done, int(pageSize-at))
			clear(b[done : done+k])
		}
		done += k
	}
	return len(b)
}

func (m image) clone() image { return image{maps.Clone(m.pages), m.size} }

// clone returns a copy of t that shares only immutable data with it.
func (t *tree) clone() *tree {
	c := &tree{nodes: make(map[uint64]*node, len(t.nodes)), last: t.last, pending: slices.Clone(t.pending)}
	for ino, n := range t.nodes {
		d := *n
		d.names, d.durableNames = maps.Clone(n.names), maps.Clone(n.durableNames)
		d.now, d.durable = n.now.clone(), n.durable.clone()
		d.dirty, d.lost, d.versions, d.sizes = maps.Clone(n.dirty), maps.Clone(n.lost), maps.Clone(n.versions), slices.Clone(n.sizes)
		for i, v := range d.versions {
			d.versions[i] = slices.Clone(v)
		}
		c.nodes[ino] = &d
	}
	return c
}

// crash changes t into the state after a power loss. With seed 0 only the durable state remains.
// Any other seed also keeps a random part of the unsynced changes.
func (t *tree) crash(seed uint64) {
	l := &loss{}
	if seed != 0 {
		l.r = rand.New(rand.NewPCG(seed, 0xfa17))
		l.keep = []float64{0.1, 0.5, 0.9, 1}[l.r.IntN(4)]
		l.sector = []int{sectorSize, pageSize}[l.r.IntN(2)]
		l.inOrder = l.r.IntN(2) == 0
	}
	l.names(t)
	reached := map[uint64]bool{}
	var walk func(n *node)
	walk = func(n *node) {
		reached[n.ino] = true
		n.names = maps.Clone(n.durableNames)
		for _, ino := range n.durableNames {
			if child := t.nodes[ino]; !reached[ino] && child.isDir() {
				walk(child)
			} else {
				reached[ino] = true
			}
		}
	}
	walk(t.nodes[rootIno])
	for _, ino := range slices.Sorted(maps.Keys(t.nodes)) { // sorted, so that the seed determines the result
		n := t.nodes[ino]
		switch {
		case !reached[ino]:
			delete(t.nodes, ino)
		case !n.isDir():
			n.durable = l.content(n)
			n.now = n.durable.clone()
			n.sizes = nil
			clear(n.dirty)
			clear(n.lost)
			clear(n.versions)
		}
	}
	t.pending = nil
}

// loss decides which unsynced changes survive one power loss.
type loss struct {
	r       *rand.Rand // nil if none survive
	keep    float64    // probability that a change survives in its newest version
	sector  int
	inOrder bool // directory changes survive in order, as on a journaling file system
}

func (l *loss) chance() bool { return l.r.Float64() < l.keep }

func (l *loss) names(t *tree) {
	if l.r == nil {
		return
	}
	var kept []*dirChange
	for _, c := range t.pending {
		if l.chance() {
			kept = append(kept, c)
		} else if l.inOrder {
			break
		}
	}
	for _, c := range kept {
		if slices.Contains(t.pending, c) { // a later change may already have committed it
			t.commit(c)
		}
	}
}

// pick returns the index of one of n versions, with a bias toward the newest.
func (l *loss) pick(n int) int {
	if l.chance() {
		return n - 1
	}
	return l.r.IntN(n)
}

func (l *loss) content(n *node) image {
	m := n.durable.clone()
	if l.r == nil {
		return m
	}
	for _, i := range slices.Sorted(maps.Keys(n.versions)) {
		was := m.pages[i]
		if was == nil {
			was = new(page)
		}
		versions := append([]*page{was}, n.versions[i]...)
		p := new(page)
		for at := 0; at < pageSize; at += l.sector {
			copy(p[at:at+l.sector], versions[l.pick(len(versions))][at:])
		}
		m.pages[i] = p
	}
	sizes := append([]int64{m.size}, n.sizes...)
	m.size = sizes[l.pick(len(sizes))]
	for i, p := range m.pages {
		switch {
		case i*pageSize >= m.size:
			delete(m.pages, i)
		case i == m.size/pageSize:
			cut := new(page)
			copy(cut[:m.size%pageSize], p[:])
			m.pages[i] = cut
		}
	}
	return m
}

// describe returns a human-readable description of an operation.
func (t *tree) describe(o *operation) string {
	name := func(ino uint64) string {
		if n := t.nodes[ino]; n != nil && n.name != "" {
			return n.name
		}
		return "."
	}
	switch o.kind {
	case Write:
		return fmt.Sprintf("write %s [%d, %d)", name(o.ino), o.off, o.end)
	case Truncate, Fallocate:
		return fmt.Sprintf("%v %s to %d", o.kind, name(o.ino), o.end)
	case Fsync, FsyncDir, dropped, reread:
		return fmt.Sprintf("%v %s", o.kind, name(o.ino))
	case Rename:
		return fmt.Sprintf("rename %s/%s to %s/%s", name(o.ino), o.name, name(o.to), o.newName)
	}
	return fmt.Sprintf("%v %s/%s", o.kind, name(o.ino), o.name)
}
