package edgedb

import (
	"cmp"
	"errors"
	"math"

	"github.com/holdfast-db/holdfast/command"
)

// Loss describes the changes that a replica has and its upstream's history lacks, as after a disk revert
// of the home site. An edge has no lineages of earlier revisions, so it finds them by comparing keys.
type Loss struct {
	// Proven is set if the two histories contradict each other. Otherwise the replica may merely be behind.
	Proven bool
	// Common is the last revision that both histories are known to share.
	Common uint64

	// exact is set if the histories are known to part right after Common.
	exact       bool
	own, theirs newestVersions
	totals      totals // of the replica's file
}

// FindLoss compares the replica with the working copy, which must be complete at head for the given
// keys, and calls use. The Loss is valid only during that call, which must not write to the replica.
// common is the revision after which the histories part, or 0 if that is unknown.
func (s *Sync) FindLoss(head Head, keys command.Subset, common uint64, use func(*Loss) error) error {
	return s.write(func(current *snapshot) error {
		rd, err := s.r.work.file.read()
		if err != nil {
			return err
		}
		defer rd.release()
		keys = keys.Intersect(current.Held)
		l := &Loss{own: newestVersions{current.reader, current.Head, current.Held}, theirs: newestVersions{rd, head, keys}, totals: current.meta.totals}
		if common > 0 {
			l.Proven, l.Common, l.exact = true, common, true
		} else if err := l.locate(); err != nil {
			return err
		}
		return use(l)
	})
}

// locate sets Proven and Common.
func (l *Loss) locate() error {
	var shared []uint64
	differs := uint64(math.MaxUint64) // the first revision at which the histories are known to differ
	err := l.theirs.each(func(theirs command.Change) error {
		at := theirs.At.Revision
		if theirs.Deleted || at > l.own.head.Revision {
			return nil
		}
		then, thenErr := l.own.get(theirs.Record.Key, at)
		now, nowErr := l.own.get(theirs.Record.Key, l.own.head.Revision)
		if err := cmp.Or(thenErr, nowErr); errors.Is(err, command.ErrCorrupt) {
			return nil // a corrupt key proves nothing
		} else if err != nil {
			return err
		}
		if isSameVersion(then, theirs) {
			shared = append(shared, at)
		}
		if !isSameVersion(now, theirs) {
			l.Proven = true
			if now.At.Revision > 0 { // a compacted delete has no revision
				differs = min(differs, max(at, now.At.Revision))
			}
		}
		return nil
	})
	for _, at := range shared {
		if at < differs { // a later one is equal only because a client has repeated its write
			l.Common = max(l.Common, at)
		}
	}
	return err
}

// Each calls fn, in the order of the keys, with the last intact change of each key that may be lost. That
// includes keys that the upstream no longer offers, because the policy that added them may be lost too.
func (l *Loss) Each(fn func(*command.Change) error) (err error) {
	last := ""
	salvage(l.own.rd.tree, l.totals, func(own command.Change) bool {
		if key := own.Record.Key; key != last && l.own.keys.Covers(key) && own.At.Revision <= l.own.head.Revision {
			last, err = key, l.ifLost(&own, fn)
		}
		return err == nil
	})
	return err
}

// Incomplete reports whether Each may have skipped changes, because the replica is corrupt.
func (l *Loss) Incomplete() bool { return l.own.rd.file.firstCorruption() != nil }

// Compacted returns the replica's compaction point if Each may lack a lost delete from before it, and otherwise 0.
// Such a delete shows as a key that the upstream has had since then, and that the replica lacks.
func (l *Loss) Compacted() (revision uint64, err error) {
	oldest := l.own.head.Oldest
	if oldest <= l.Common {
		return 0, nil
	}
	err = l.theirs.each(func(theirs command.Change) error {
		at := theirs.At.Revision
		tooNew := at > oldest || (l.exact && at > l.Common)
		if revision > 0 || theirs.Deleted || tooNew {
			return nil
		}
		own, err := l.own.get(theirs.Record.Key, l.own.head.Revision)
		if errors.Is(err, command.ErrCorrupt) {
			return nil // Incomplete reports that
		}
		if own.At.Revision == 0 {
			revision = oldest
		}
		return err
	})
	return revision, err
}

// ifLost calls fn unless the upstream's history is known to have had the change.
func (l *Loss) ifLost(own *command.Change, fn func(*command.Change) error) error {
	shared := own.At.Revision <= l.Common
	if !l.theirs.keys.Covers(own.Record.Key) {
		if shared {
			return nil
		}
		return fn(own)
	}
	theirs, err := l.theirs.get(own.Record.Key, l.theirs.head.Revision)
	superseded := shared && (l.exact || own.Deleted || theirs.At.Revision > 0)
	if err != nil || superseded || isSameVersion(*own, theirs) {
		return err
	}
	return fn(own)
}

func isSameVersion(a, b command.Change) bool {
	return a.At == b.At && a.Deleted == b.Deleted && a.Record.Copied().Equal(b.Record.Copied())
}

// newestVersions reads the newest versions of some keys in a file.
type newestVersions struct {
	rd   *reader
	head Head
	keys command.Subset
}

func (n newestVersions) each(fn func(command.Change) error) (err error) {
	c := n.rd.versions()
	for _, prefix := range n.keys {
		c.eachVersion(command.Versions{Oldest: n.head.Oldest, Revision: n.head.Revision, Prefix: prefix, Newest: true}, func(v command.Change) bool {
			err = fn(v)
			return err == nil
		})
		if err != nil {
			return err
		}
	}
	return c.err()
}

// get returns a key's newest version up to a revision, or the zero value.
func (n newestVersions) get(key string, revision uint64) (found command.Change, err error) {
	c := n.rd.versions()
	c.eachVersion(command.Versions{Oldest: n.head.Oldest, Revision: revision, From: key, To: key + "\x00", Newest: true}, func(v command.Change) bool {
		found = v
		return false
	})
	return found, c.err()
}
