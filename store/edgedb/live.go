package edgedb

import (
	"bytes"
	"math/bits"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/keyrecord"
	"github.com/holdfast-db/holdfast/store/boltfile"
)

// eachLive calls fn for each key in a range that exists at revision, until fn returns false. The cursor that fn
// gets is at the key's version. It reads only the leaves that have a live version or one after that revision.
// With forLocks, it may also skip keys that are not locked.
func (t *tree) eachLive(keys command.Range, revision uint64, forLocks bool, fn func(*versionCursor) bool) (more bool, err error) {
	c := t.versions()
	if t.outline == nil {
		return c.eachLive(keys, revision, fn), c.err()
	}
	start := max(keys.Prefix, keys.After)
	if keys.Reverse {
		start = keys.End()
	}
	c.records.locate(version{key: start, at: newest}.encode())
	if c.err() != nil {
		return false, c.err()
	}
	s := liveScan{keys: keys, revision: revision, forLocks: forLocks, fn: fn, at: c, past: t.versions(), more: true}
	s.visit(t.outline, slices.Clone(c.records.path.Levels), true)
	if err = c.err(); err == nil {
		err = s.past.err()
	}
	return s.more && err == nil, err
}

// eachLive is tree.eachLive for a tiny or corrupt file, which has no outline. The cursor only moves forward, so
// a reverse scan collects the keys first.
func (c *versionCursor) eachLive(keys command.Range, revision uint64, fn func(*versionCursor) bool) (more bool) {
	var found []string
	more = c.eachKey(command.Versions{Revision: revision, Prefix: keys.Prefix, From: keys.After, To: keys.Before}, func() bool {
		switch {
		case c.deleted || c.key == keys.After:
		case keys.Reverse:
			found = append(found, c.key)
		default:
			return fn(c)
		}
		return true
	})
	for i := len(found) - 1; more && i >= 0; i-- {
		more = c.seek(found[i], command.EndOf(revision)) && fn(c)
	}
	return more
}

// liveScan is one call of eachLive.
type liveScan struct {
	keys     command.Range
	revision uint64
	forLocks bool
	fn       func(*versionCursor) bool
	more     bool // fn has not ended the scan
	// at is moved directly to the versions that the outlines lead to, and past searches the keys that have changed since the revision.
	at, past *versionCursor
	previous string // the last key that was found
	elements []int  // a buffer
}

// visit scans the versions below a page, and reports whether the scan continues. It begins at the end of the path start, unless that is nil.
// beginsKey is as in outline.isLive.
func (s *liveScan) visit(o *outline, start []boltfile.Node, beginsKey bool) bool {
	if o.children == nil {
		return s.visitLeaf(o, start, beginsKey)
	}
	i, step := 0, 1
	if s.keys.Reverse {
		i, step = len(o.children)-1, -1
	}
	if len(start) > 0 {
		i = start[0].At
	}
	for ; 0 <= i && i < len(o.children); i += step {
		child, childBeginsKey := o.children[i], beginsKey
		if i > 0 {
			childBeginsKey = o.children[i-1].last != child.first
		}
		wanted := child.isLive(childBeginsKey) && (child.hasLock || !s.forLocks)
		matters := wanted || child.newest > s.revision
		if matters && !s.visit(child, below(start, i), childBeginsKey) {
			return false
		}
	}
	return true
}

// visitLeaf is like visit, for a leaf.
func (s *liveScan) visitLeaf(o *outline, start []boltfile.Node, beginsKey bool) bool {
	c := &s.at.records
	c.do(func() error {
		page, err := boltfile.MappedPage(c.tree.data, c.tree.pageSize, o.id)
		if err != nil {
			return errPage
		}
		leaf, err := boltfile.ParseNode(page)
		if err != nil || !s.selectElements(o, &leaf, beginsKey) {
			return errPage
		}
		c.path.Levels = append(c.path.Levels[:0], leaf)
		return nil
	})
	if len(start) > 0 { // An ascending scan includes the element at the end of the path, and a reverse one does not.
		s.elements = slices.DeleteFunc(s.elements, func(i int) bool { return (i < start[0].At) != s.keys.Reverse })
	}
	if s.keys.Reverse {
		slices.Reverse(s.elements)
	}
	for _, i := range s.elements {
		c.path.Last().At, c.ok = i, true
		if s.keys.Reverse {
			c.key = c.key[:0] // read checks that keys ascend
		}
		c.do(c.read)
		s.at.moved()
		if !s.at.ok || !s.report() {
			return false
		}
	}
	return c.err == nil
}

// selectElements sets s.elements to the versions of a leaf that are live or after the revision. It reports whether
// the parts of the page on which that depends are intact.
func (s *liveScan) selectElements(o *outline, leaf *boltfile.Node, beginsKey bool) (intact bool) {
	s.elements = s.elements[:0]
	if o.puts != 0 && o.newest <= s.revision {
		for rest := o.puts; rest != 0; rest &= rest - 1 {
			if i := bits.TrailingZeros64(rest); i > 0 || beginsKey {
				s.elements = append(s.elements, i)
			}
		}
		return o.sumPuts(leaf) == o.putsSum
	}

	for i := range leaf.Count {
		v := versionAt(leaf, i)
		if v == nil {
			continue
		}
		if i > 0 && v.isPut() {
			before := versionAt(leaf, i-1)
			beginsKey = before == nil || !bytes.Equal(before.escapedKey(), v.escapedKey())
		}
		if (v.isPut() && beginsKey) || v.revision() > s.revision {
			s.elements = append(s.elements, i)
		}
	}
	return s.at.records.tree.isIntact(leaf.Page)
}

// report passes the key at the cursor to fn if it exists at the revision, and reports whether the scan continues.
func (s *liveScan) report() bool {
	c, key := s.at, s.at.key
	if !s.keys.Contains(key) {
		return key == s.keys.After && !s.keys.Reverse
	}
	if key == s.previous {
		return true
	}
	s.previous = key
	if c.at.Revision > s.revision {
		c = s.past
		if !c.seek(key, command.EndOf(s.revision)) || c.deleted {
			return c.err() == nil
		}
	}
	s.more = s.fn(c)
	return s.more
}

// newestUnder returns the highest revision of any version of a key with the prefix, or 0. t must have an outline.
func (t *tree) newestUnder(prefix string) (revision uint64, err error) {
	end := []byte{tableVersions + 1}
	if key := keyrecord.PrefixEnd(prefix); key != "" {
		end = version{key: key, at: newest}.encode()
	}
	from, to := t.cursor(), t.cursor()
	from.locate(version{key: prefix, at: newest}.encode())
	to.locate(end)
	if to.err != nil {
		return 0, to.err
	}
	from.do(func() error {
		revision = t.outline.newestBetween(from.path.Levels, to.path.Levels)
		return nil
	})
	return revision, from.err
}
