package feed

import (
	"cmp"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/compact"
)

const (
	// ScanTime is how long one read may collect changes. It is half of the time for which a listing
	// may hold its view, and the rest is left for finishing the current revision.
	ScanTime = 4500 * time.Millisecond
	// scanStep is the number of revisions that are searched between checks of the clock. It
	// counts all revisions, not only the matching ones, because changes under a prefix may be rare.
	scanStep = 64
)

// The values of the Op field of a change.
const (
	opPut    = "put"
	opDelete = "delete"
	opLock   = "lock"
	opUnlock = "unlock"
)

// Scan calls fn, in order, for each change under prefix. The scan starts after the given
// position and ends with the given revision. It stops early if fn returns false, which means that
// fn has not consumed that change. It also stops between two revisions once the read has run for
// ScanTime, or where an edge is still replaying. It returns the position up to which
// fn has consumed all changes. A change is valid only until fn returns.
func Scan(v command.View, prefix string, after command.Position, to uint64, began time.Time,
	fn func(*command.Change) (bool, error),
) (reached command.Position, err error) {
	v.BorrowValues()
	for reached, to = after, min(to, v.Revision()); reached.Before(command.EndOf(to)); {
		last, more := min(v.Reach(reached.Revision, scanStep), to), true
		var failed error
		var ch command.Change // declared here, so that it is allocated once
		err := v.ChangesAfter(prefix, reached, last, func(next command.Change) bool {
			ch = next
			if more, failed = fn(&ch); !more || failed != nil {
				return false
			}
			reached = ch.At
			return true
		})
		if command.IsReplaying(err) && reached != after {
			return command.EndOf(reached.Revision), nil
		}
		if err = cmp.Or(err, failed); err != nil || !more {
			return reached, err
		}
		reached = command.EndOf(last)
		if time.Since(began) > ScanTime {
			break
		}
	}
	return reached, nil
}

// PlainChange describes a change as a put or a delete, without the key's previous record.
func PlainChange(ch *command.Change) compact.Change {
	c := compact.Change{Op: opPut, Revision: ch.At.Revision, Time: ch.Wall, Author: ch.Author, Record: ch.Record}
	if ch.Deleted {
		c.Op = opDelete
	}
	return c
}

// DescribeChange is like PlainChange, but recognizes locks and adds the key's previous record,
// unless the key did not exist or the record is no longer retained.
func DescribeChange(v command.View, ch *command.Change) (c compact.Change, err error) {
	c = PlainChange(ch)
	var old command.Change
	hasPrev := ch.Prev != command.Position{}
	if !ch.Deleted && ch.Record.CreateRevision > ch.Prev.Revision {
		// The key is new. Its previous change is a delete, which may no longer be retained.
		hasPrev = false
	}
	// For a change in the oldest retained revision, some nodes may already have removed the key's
	// previous record while others have not. Ignore that record, so that all nodes respond
	// identically.
	known := !hasPrev || ch.At.Revision > v.OldestRevision()
	if hasPrev && known {
		if old, err = v.ChangeAt(ch.Prev); err != nil {
			return c, err
		}
		if !old.Deleted {
			c.Prev = new(old.Record)
		}
	}
	switch was, is := &old.Record, &ch.Record; {
	case ch.Deleted:
	case known && is.LockIndex > was.LockIndex:
		c.Op = opLock
	case known && is.Session == "" && was.Session != "":
		c.Op = opUnlock
	}
	return c, nil
}
