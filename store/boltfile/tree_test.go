package boltfile

import (
	"errors"
	"slices"
	"testing"
)

// memory is a Source whose errors are the problems that the walk reports.
type memory map[uint64][]byte

func (m memory) Page(id uint64) ([]byte, error)       { return m[id], nil }
func (memory) Corrupt(_ uint64, problem string) error { return errors.New(problem) }

// put stores a page with one key for each byte of keys. It is a branch if it has children.
func (m memory) put(id uint64, keys string, children ...uint64) {
	page := make([]byte, PageHeader+len(keys)*ElementSize)
	ByteOrder.PutUint64(page, id)
	ByteOrder.PutUint16(page[8:], LeafPage)
	ByteOrder.PutUint16(page[10:], uint16(len(keys)))
	for i := range keys {
		e := page[PageHeader+i*ElementSize:]
		offset := uint32(len(e) + i)
		if children == nil {
			e = e[4:]
		} else {
			ByteOrder.PutUint16(page[8:], BranchPage)
			ByteOrder.PutUint64(e[8:], children[i])
		}
		ByteOrder.PutUint32(e, offset)
		ByteOrder.PutUint32(e[4:], 1)
	}
	m[id] = slices.Clip(append(page, keys...))
}

// scan returns the keys of a tree in one direction, with "!" for each error.
func scan(t Tree, by int) (keys string) {
	p := Path{Tree: t}
	for ok, err := p.Start(by); ok || err != nil; ok, err = p.Step(by) {
		if err != nil {
			keys += "!"
		} else {
			keys += string(p.Last().Key(p.Last().At))
		}
	}
	return keys
}

func TestPath_ReportsCorruptPagesAndContinues(t *testing.T) {
	for name, c := range map[string]struct {
		corrupt           func(memory)
		forward, backward string
	}{
		"intact": {func(memory) {}, "abcdef", "fedcba"},
		"zeroed": {func(m memory) { clear(m[4]) }, "ab!ef", "fe!ba"},
		"empty":  {func(m memory) { m.put(4, "") }, "abef", "feba"},
		"cycle":  {func(m memory) { m.put(4, "c", 4) }, "ab!ef", "fe!ba"},
	} {
		m := memory{}
		m.put(2, "ace", 3, 4, 5)
		m.put(3, "ab")
		m.put(4, "cd")
		m.put(5, "ef")
		c.corrupt(m)
		tree := Tree{Source: m, Root: 2}
		got := []string{scan(tree, 1), scan(tree, -1)}
		if want := []string{c.forward, c.backward}; !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

func TestFind_RejectsCyclesAndElementsBeyondThePage(t *testing.T) {
	m := memory{}
	m.put(2, "a", 2)
	m.put(3, "a")
	ByteOrder.PutUint32(m[3][PageHeader+8:], 2)
	for root, want := range map[uint64]string{2: "is part of a reference cycle", 3: "is malformed"} {
		tree := Tree{Source: m, Root: root}
		if _, err := tree.Find([]byte("a")); err == nil || err.Error() != want {
			t.Errorf("page %d: got %v, want %q", root, err, want)
		}
	}
}

func TestFindChecked_LooksPastACorruptBranchKey(t *testing.T) {
	m := memory{}
	m.put(2, "azc", 3, 4, 5)
	m.put(3, "a")
	m.put(5, "c")
	if e, err := findChecked(Tree{Source: m, Root: 2}, "c"); err != nil || string(e.Key) != "c" {
		t.Errorf("got %q, %v", e.Key, err)
	}
}

// counted is a Source that counts the reads of each page.
type counted struct {
	memory
	reads map[uint64]int
}

func (c counted) Page(id uint64) ([]byte, error) {
	c.reads[id]++
	return c.memory.Page(id)
}

func TestFindNear_FindsEveryKeyFromEveryHint(t *testing.T) {
	// Two branches have 20 leaves each, which hold the even keys from 2 to 240.
	const root = 1000
	source := counted{memory{}, map[uint64]int{}}
	source.put(root, "\x02\x7a", root+1, root+2)
	for branch := range byte(2) {
		var keys []byte
		var leaves []uint64
		for leaf := range byte(20) {
			first := 2 + 120*branch + 6*leaf
			source.put(uint64(first), string([]byte{first, first + 2, first + 4}))
			keys, leaves = append(keys, first), append(leaves, uint64(first))
		}
		source.put(root+1+uint64(branch), string(keys), leaves...)
	}
	tree, hint := Tree{Source: source, Root: root, Trusted: true}, Hint{}
	find := func(key byte) {
		t.Helper()
		var want []byte
		if key%2 == 0 && key >= 2 && key <= 240 {
			want = []byte{key}
		}
		if e, err := tree.FindNear(&hint, []byte{key}); err != nil || !slices.Equal(e.Key, want) {
			t.Fatalf("key %d: got %v and error %v, want %v", key, e.Key, err, want)
		}
	}
	for key := range byte(240) {
		find(key)
	}
	if n := source.reads[root]; n > 24 {
		t.Errorf("%d of 240 ascending lookups began at the root", n)
	}
	for from := range byte(250) {
		for to := range byte(250) {
			find(from)
			find(to)
		}
	}
}
