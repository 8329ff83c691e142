package edgedb

import (
	"bytes"
	"errors"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/boltfile"
)

var (
	errChecksum = errors.New("a record does not match its checksum")
	errOrder    = errors.New("records are out of order")
	errFields   = errors.New("a record has invalid fields")
)

// cursor iterates over the records of a tree, and verifies them. After an error it is at no record,
// and all methods do nothing.
type cursor struct {
	tree *tree
	path boltfile.Path
	// ok reports whether the cursor is at a record, and key is a copy of that record's key.
	ok    bool
	key   []byte
	value []byte // refers to the mapped file
	err   error

	// In a tree's remains, index is the position of the record, and lost is set if its body is corrupt
	// or missing. skipping is set while gaps are ignored.
	index          int
	lost, skipping bool
}

func (t *tree) cursor() cursor { return cursor{tree: t, path: t.path()} }

// do calls fn, which accesses the file, and records its error as corruption.
func (c *cursor) do(fn func() error) {
	if c.err == nil {
		c.err = c.tree.file.check(fn)
	}
	c.ok = c.ok && c.err == nil
}

// read takes the record at the end of the path.
func (c *cursor) read() error {
	l := c.path.Last()
	key, value, _ := l.Record(l.At)
	switch {
	case !isKeyIntact(key, value):
		return errChecksum
	case bytes.Compare(key, c.key) <= 0:
		return errOrder
	}
	c.key, c.value = append(c.key[:0], key...), value
	return nil
}

// advance moves to the following record.
func (c *cursor) advance() (err error) {
	if c.tree.remains != nil {
		return c.moveInRemains(c.key, c.index+1)
	}
	if leaf := c.path.Last(); leaf.At == leaf.Count-1 {
		// Moving to the next leaf reads the branches again, and they may have changed since they were verified.
		for _, branch := range c.path.Levels[:len(c.path.Levels)-1] {
			if !c.tree.isIntact(branch.Page) {
				return errPage
			}
		}
	}
	if c.ok, err = c.path.Step(1); err != nil || !c.ok {
		return err
	}
	return c.read()
}

// next moves to the following record.
func (c *cursor) next() { c.do(c.advance) }

// skip is like next, but also continues after the record or the page that has caused an error.
func (c *cursor) skip() {
	c.err, c.skipping = nil, true
	c.next()
	c.skipping = false
}

// seek moves to the first record whose key is at least key.
func (c *cursor) seek(key []byte) {
	c.do(func() error {
		if r := c.tree.remains; r != nil {
			i, _ := r.search(key)
			return c.moveInRemains(key, i)
		}
		c.key = c.key[:0]
		if err := c.path.Seek(key); err != nil {
			return err
		}
		c.path.Last().At-- // the record may be in the next leaf
		return c.advance()
	})
}

// locate sets the cursor's path to the place of key, without reading a record. The tree must not have remains.
func (c *cursor) locate(key []byte) { c.do(func() error { return c.path.Seek(key) }) }

// in reports whether the cursor is at a record of the table.
func (c *cursor) in(table byte) bool { return c.ok && c.key[0] == table }

// decode verifies the record's body, and passes it to fn, which must consume it and must not keep
// it. decode reports whether it has succeeded.
func (c *cursor) decode(fn func(*bytesutil.Fields)) bool {
	c.do(func() error {
		// Check the key again, because the file may have changed since the key was copied.
		if c.lost || !isKeyIntact(c.key, c.value) || !isBodyIntact(c.value) {
			return c.corruptBody()
		}
		f := bytesutil.Fields{Left: c.value[sumsSize:]}
		fn(&f)
		if f.Failed() || len(f.Left) > 0 {
			return errFields
		}
		return nil
	})
	return c.ok
}

// corruptBody records that the body of the record is corrupt or missing. The error that it returns
// names the key of a version, whereas the recorded one, which appears in the status, does not.
func (c *cursor) corruptBody() error {
	f := c.tree.file
	err := f.corrupt(errChecksum)
	if v := (version{}); v.decode(c.key) {
		err = command.ErrCorrupt.With("key %q at revision %d is corrupt in %s", v.key, v.at.Revision, f.name)
	}
	return err
}

// eachIndexed calls fn, in order, for each position from the given one on and the key that changed
// there, until fn returns false.
func (t *tree) eachIndexed(from command.Position, fn func(at command.Position, key string) bool) error {
	c := t.cursor()
	c.seek(indexKey(from))
	for c.passIndexed(fn) {
		c.next()
	}
	return c.err
}

// eachIndexedBackward is like eachIndexed, but begins with the last position and goes back. The tree must not have remains.
func (t *tree) eachIndexedBackward(fn func(at command.Position, key string) bool) error {
	c := t.cursor()
	c.locate([]byte{tableIndex + 1})
	for {
		c.do(func() (err error) {
			if c.ok, err = c.path.Step(-1); !c.ok {
				return err
			}
			c.key = c.key[:0]
			return c.read()
		})
		if !c.passIndexed(fn) {
			return c.err
		}
	}
}

// passIndexed passes the entry of the index at the cursor to fn, and returns its result. It returns false at any other record.
func (c *cursor) passIndexed(fn func(at command.Position, key string) bool) bool {
	var key string
	at, ok := parseIndexKey(c.key)
	return c.ok && ok && c.decode(func(f *bytesutil.Fields) { key = string(f.Take(len(f.Left))) }) && fn(at, key)
}

// verify reads all records, and compares them with the expected totals.
func (t *tree) verify(want totals) error {
	var found totals
	c := t.cursor()
	for c.seek(nil); c.ok; c.next() {
		c.decode(func(f *bytesutil.Fields) {
			found.add(1, c.key, c.value)
			f.Left = nil
		})
	}
	if c.err == nil && found != want {
		return t.file.corrupt(errors.New("records are missing or out of date"))
	}
	return c.err
}
