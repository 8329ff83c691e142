package edgedb

import (
	"errors"
	"math"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// newest is later than the position of any change.
var newest = command.EndOf(math.MaxUint64)

// versionCursor iterates over the versions: by ascending key, and from the newest to the oldest.
type versionCursor struct {
	records cursor
	// ok reports whether the cursor is at a version.
	ok bool
	version
}

func (t *tree) versions() *versionCursor { return &versionCursor{records: t.cursor()} }

func (c *versionCursor) err() error { return c.records.err }

func (c *versionCursor) moved() { c.ok = c.records.ok && c.version.decode(c.records.key) }

// seek moves to the last version of key at or before a position, and reports whether there is one.
// Otherwise it moves to the next key.
func (c *versionCursor) seek(key string, at command.Position) bool {
	c.records.seek(version{key: key, at: at}.encode())
	c.moved()
	return c.isAt(key)
}

func (c *versionCursor) next() {
	c.records.next()
	c.moved()
}

func (c *versionCursor) isAt(key string) bool { return c.ok && c.key == key }

// leave moves to the next key, unless the cursor has already left key.
func (c *versionCursor) leave(key string) {
	if c.isAt(key) {
		c.next() // most keys have one version, so this saves a search
	}
	if c.isAt(key) {
		c.seek(key, command.Position{})
	}
}

// seekIndexed moves to the version that an entry of the index refers to.
func (c *versionCursor) seekIndexed(key string, at command.Position) bool {
	if !c.seek(key, at) || c.at != at {
		c.records.do(func() error { return errors.New("the index refers to a missing version") })
		c.ok = false
	}
	return c.ok
}

// change returns the change as a member with the compaction point oldest would. It copies the value into
// the buffer, or into new memory if that is nil.
func (c *versionCursor) change(oldest uint64, buffer *[]byte) (change command.Change, ok bool) {
	c.ok = c.records.decode(func(f *bytesutil.Fields) {
		if buffer == nil {
			f.Left = bytesutil.AppendLarge(make([]byte, 0, len(f.Left)), f.Left)
		} else {
			*buffer = bytesutil.AppendLarge((*buffer)[:0], f.Left)
			f.Left = *buffer
		}
		change = DecodeChange(f)
	})
	if change.At.K > 0 && change.At.Revision < oldest {
		change.Wall = time.Time{} // a member stores the time only with a revision's first change
	}
	return change, c.ok
}

// eachKey calls fn for each key in the range of sel that has a version at or before sel.Revision,
// until fn returns false. The cursor is at the last such version, which may be a delete. fn may
// advance it through the key's versions.
func (c *versionCursor) eachKey(sel command.Versions, fn func() bool) (more bool) {
	end := command.EndOf(sel.Revision)
	c.seek(max(sel.Prefix, sel.From), end)
	for c.ok && strings.HasPrefix(c.key, sel.Prefix) && (sel.To == "" || c.key < sel.To) {
		key := c.key
		if c.at.Revision > sel.Revision {
			c.seek(key, end)
			continue
		}
		if !fn() {
			return false
		}
		c.leave(key)
	}
	return c.err() == nil
}

// eachVersion calls fn for each selected version, until fn returns false.
func (c *versionCursor) eachVersion(sel command.Versions, fn func(command.Change) bool) (more bool) {
	sel.Oldest = min(sel.Oldest, sel.Revision)
	return c.eachKey(sel, func() bool {
		key, last := c.key, newest
		if key == sel.From && sel.Below.Revision > 0 {
			if sel.Newest {
				return true
			}
			if last = sel.Below; last.Before(c.at) {
				c.seek(key, last)
			}
			if c.isAt(key) && c.at == last {
				c.next()
			}
		}
		for ; c.isAt(key) && (c.at.Revision >= sel.Oldest || (last.Revision > sel.Oldest && !c.deleted)); c.next() {
			last = c.at
			if change, ok := c.change(sel.Oldest, nil); !ok || !fn(change) {
				return false
			}
			if sel.Newest {
				break
			}
		}
		return true
	})
}
