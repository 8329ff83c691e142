package edgedb

import (
	"cmp"

	"github.com/holdfast-db/holdfast/command"
)

// OldestRevision returns the compaction point, below which GetAt and ScanAt fail.
func (v *View) OldestRevision() uint64 { return v.s.Head.Oldest }

// Restored returns the revision of the last restore from a snapshot file, or 0 if there was none.
func (v *View) Restored() uint64 { return v.s.Head.Restored }

// Advanced returns the revision that followed the last jump past a disk revert, or 0 if there was none.
func (v *View) Advanced() uint64 { return v.s.epochs().Advanced() }

// Given returns command.ErrCompacted if rev lies in a gap between epochs that the replica has passed.
func (v *View) Given(rev uint64) error { return v.s.epochs().CheckRevision(rev) }

func (v *View) checkReadable(rev uint64) error {
	switch h := &v.s.Head; {
	case rev > h.Revision:
		return command.ErrRevisionNotReached.With("requested revision %d, but this node is at revision %d", rev, h.Revision)
	case rev < h.Oldest:
		return command.ErrCompacted.With("requested revision %d, but the oldest retained revision is %d", rev, h.Oldest)
	}
	return v.Given(rev)
}

// checkReadableUnder is like checkReadable, but also checks that the history of the keys under a
// prefix has been backfilled.
func (v *View) checkReadableUnder(prefix string, rev uint64) error {
	keys := command.Versions{Prefix: prefix}
	return cmp.Or(v.checkReadable(rev), v.checkFilled(keys, rev+1), v.checkReplayed(keys, rev, rev))
}

// GetAt is like Get, but reads the state at revision rev. It returns command.ErrCompacted if rev is
// no longer retained, command.ErrRevisionNotReached if rev is in the future, and
// command.ErrHistoryAway if rev has not been backfilled yet.
func (v *View) GetAt(key string, rev uint64) (command.Record, error) {
	if err := cmp.Or(v.checkReadable(rev), v.checkFilled(onlyKey(key), rev+1), v.checkReplayed(onlyKey(key), rev, rev)); err != nil {
		return command.Record{}, err
	}
	return v.get(key, rev)
}

// ScanAt calls fn for each record in a range as it was at revision rev. Its errors are those of GetAt.
func (v *View) ScanAt(keys command.Range, rev uint64, fn func(command.Record) bool) error {
	return v.scan(keys, rev, true, func(c *versionCursor) bool {
		change, ok := c.change(0, v.lent)
		return ok && fn(change.Record)
	})
}

// ScanKeysAt is like ScanAt, but does not read values.
func (v *View) ScanKeysAt(keys command.Range, rev uint64, fn func(key string, modifyRevision uint64) bool) error {
	return v.scan(keys, rev, false, func(c *versionCursor) bool { return fn(c.key, c.at.Revision) })
}

// ScanChangesAt is like Scan, but passes the change that wrote each record at rev.
func (v *View) ScanChangesAt(prefix, after string, rev uint64, fn func(command.Change) bool) error {
	return v.scan(command.Range{Prefix: prefix, After: after}, rev, true, func(c *versionCursor) bool {
		change, ok := c.change(v.s.Head.Oldest, nil)
		return ok && fn(change)
	})
}

// ScanVersions calls fn for each selected version, until fn returns false. If sel.Oldest is below
// the compaction point, it uses the compaction point. Its errors are those of ScanAt for sel.Prefix
// and sel.Revision. It also returns command.ErrHistoryAway if it lacks any selected version.
func (v *View) ScanVersions(sel command.Versions, fn func(command.Change) bool) error {
	parts, err := v.parts(sel.Prefix)
	if err = cmp.Or(v.checkReadable(sel.Revision), err); err != nil {
		return err
	}
	sel.Oldest = max(sel.Oldest, v.s.Head.Oldest)
	needed := min(sel.Oldest, sel.Revision)
	if sel.Newest {
		needed = sel.Revision + 1
	}
	if err := cmp.Or(v.checkFilled(sel, needed), v.checkReplayed(sel, min(needed, sel.Revision), sel.Revision)); err != nil {
		return err
	}
	c := v.s.reader.versions()
	for _, sel.Prefix = range parts {
		if !c.eachVersion(sel, fn) {
			break
		}
	}
	return c.err()
}

// LineageAt returns the lineage at the view's revision. For any other revision it returns
// command.ErrNotOnEdge.
func (v *View) LineageAt(rev uint64) (command.Lineage, error) {
	if rev != v.Revision() {
		return command.Lineage{}, command.ErrNotOnEdge.With("an edge knows only the lineage of its current revision, which is %d and not %d", v.Revision(), rev)
	}
	return v.Lineage(), nil
}

// KVRevisionAt returns an upper bound on the value that KVRevision had at revision rev, because an
// edge does not see the changes of all keys. Its errors are those of GetAt.
func (v *View) KVRevisionAt(rev uint64) (uint64, error) {
	if err := v.checkReadable(rev); err != nil {
		return 0, err
	}
	return min(v.KVRevision(), rev), nil
}

// PrefixRevisionAt is like PrefixRevision, but reads the state at revision rev. Its errors are those
// of GetAt.
func (v *View) PrefixRevisionAt(prefix string, rev uint64) (uint64, error) {
	if err := v.checkReadableUnder(prefix, rev); err != nil {
		return 0, err
	}
	return v.prefixRevision(prefix, rev)
}

// ChangesAfter calls fn, in order, for each change of a key under prefix, until fn returns false. It
// starts after the given position, and ends with revision to or with the view's revision. It returns
// command.ErrCompacted if the first change is below the compaction point or is a restore from a
// snapshot file, and command.ErrHistoryAway if it has not been backfilled yet. It returns
// command.ErrReplaying when it reaches the deferred changes.
func (v *View) ChangesAfter(prefix string, after command.Position, to uint64, fn func(command.Change) bool) error {
	parts, err := v.parts(prefix)
	if err != nil {
		return err
	}
	from := command.Position{Revision: after.Revision, K: after.K + 1}
	if after.IsEnd() || after.Revision == 0 {
		from = command.Position{Revision: after.Revision + 1}
	}
	if to = min(to, v.Revision()); after.Revision > to || from.Revision > to {
		return nil
	}
	if err = v.checkChanges(after.Revision, from.Revision); err == nil && !v.unfilled {
		err = v.checkFilled(command.Versions{Prefix: prefix}, from.Revision)
	}
	if err != nil {
		return err
	}
	end, more := command.EndOf(to), true
	if d := v.Deferred(); !v.unfilled && d.affects(command.Versions{Prefix: prefix}, from.Revision-1, to) {
		end = command.EndOf(d.After.WholeRevision())
	}
	c := v.s.reader.versions()
	err = v.s.reader.eachIndexed(from, func(at command.Position, key string) bool {
		if end.Before(at) || !parts.Covers(key) {
			return !end.Before(at)
		}
		change, ok := v.indexed(c, key, at, v.lent)
		more = ok && fn(change)
		return more
	})
	if err = cmp.Or(err, c.err()); err == nil && more && end != command.EndOf(to) {
		return command.ErrReplaying
	}
	return err
}

// checkChanges returns an error unless the history has all changes from revision from on, for a
// reader that has reached revision after.
func (v *View) checkChanges(after, from uint64) error {
	if from < v.s.Head.Oldest {
		return v.checkReadable(from)
	}
	// A reader may start with the first revision after a jump.
	if err := v.Given(after); err != nil && v.Given(from) != nil {
		return err
	}
	if from == v.s.Head.Restored {
		return command.ErrCompacted.With("a snapshot was restored at revision %d, and history does not record what the restore changed", from)
	}
	return nil
}

// indexed returns the change that an entry of the index refers to.
func (v *View) indexed(c *versionCursor, key string, at command.Position, buffer *[]byte) (change command.Change, ok bool) {
	if !c.seekIndexed(key, at) {
		return change, false
	}
	return c.change(v.s.Head.Oldest, buffer)
}

// Reach returns the last revision of a scan that starts after the given revision. The scan skips the
// revisions before the replica's next change, and then covers up to n revisions. It stops early where
// the revision numbers jump at the start of a new epoch.
func (v *View) Reach(after, n uint64) uint64 {
	epochs := v.s.epochs()
	next := v.Revision()
	if v.closed || v.s.reader.eachIndexed(command.EndOf(after), func(at command.Position, _ string) bool {
		next = min(at.Revision, next)
		return false
	}) != nil {
		next = 0 // skip nothing; the scan itself reports the error
	}
	first := epochs.NextRevision(after)
	return epochs.Reach(after, n+max(next, first)-first)
}

// KeyHistory calls fn for each retained change of key, newest first, until fn returns false. The
// last change is the one that was current at OldestRevision, if the key existed then. The error
// command.ErrHistoryAway means that older changes exist but have not been backfilled.
func (v *View) KeyHistory(key string, fn func(command.Change) bool) error {
	if err := v.checkKey(key); err != nil {
		return err
	}
	oldest := v.s.Head.Oldest
	var missing command.Position // the predecessor of the last change
	err := v.scanKeyVersions(key, func(c command.Change) bool {
		if c.At != missing && v.Deferred().Hides(missing.Revision) {
			return false
		}
		created := !c.Deleted && c.Record.CreateRevision == c.At.Revision
		if c.At.Revision <= oldest || (created && c.Prev.Revision < oldest) {
			c.Prev = command.Position{}
		}
		missing = c.Prev
		if !fn(c) {
			missing = command.Position{}
		}
		return missing.Revision > 0
	})
	if err == nil && missing.Revision > 0 {
		err = cmp.Or(v.checkFilled(onlyKey(key), missing.Revision), v.checkReplayed(onlyKey(key), missing.Revision, missing.Revision))
	}
	return err
}

func (v *View) scanKeyVersions(key string, fn func(command.Change) bool) error {
	c := v.s.reader.versions()
	c.eachVersion(command.Versions{Oldest: v.s.Head.Oldest, Revision: v.Revision(), From: key, To: key + "\x00"}, fn)
	return c.err()
}

// ChangeAt returns the change at a position that was taken from the At or Prev field of a
// command.Change. It returns command.ErrCompacted if the change has been dropped.
func (v *View) ChangeAt(at command.Position) (change command.Change, err error) {
	if v.closed {
		return change, errViewClosed
	}
	c, found := v.s.reader.versions(), false
	err = v.s.reader.eachIndexed(at, func(next command.Position, key string) bool {
		if next == at && v.s.served.Covers(key) {
			change, found = v.indexed(c, key, at, v.lentAt)
		}
		return false
	})
	if err = cmp.Or(err, c.err()); err != nil || found {
		return change, err
	}
	if err := cmp.Or(
		v.checkReadable(at.Revision),
		v.checkFilled(command.Versions{}, at.Revision),
		v.checkReplayed(command.Versions{}, at.Revision, at.Revision),
	); err != nil {
		return change, err
	}
	return change, command.ErrOutsideSubset.With("the change at revision %d.%d is outside the site's subset; this edge serves %s",
		at.Revision, at.K, v.s.served)
}
