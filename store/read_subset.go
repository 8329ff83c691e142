package store

import (
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/store/internal/feed"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
)

// This file implements the reads with which a member feeds edges.

// Head returns the position of the view in the cluster's history.
func (v *View) Head() feed.Head {
	m := &v.version.meta
	return feed.Head{
		Revision: m.Revision, Lineage: command.Lineage(m.Lineage), Epoch: m.Cluster.Epoch, Wall: m.Wall,
		KVRevision: m.KVRevision, Oldest: m.Oldest, Buried: m.Buried, Restored: m.Restored.Revision,
		CatalogRevision: m.Revision, SessionsRevision: m.SessionsRevision, MembersRevision: m.MembersRevision,
	}
}

// RevisionAt returns the revision that was current at time t. It returns an error if this node's
// history begins later.
func (v *View) RevisionAt(t time.Time) (uint64, error) {
	found, err := v.pointAt(t)
	return found.Revision, err
}

// Forks returns, in order, where each epoch after the first began.
func (v *View) Forks() []epochs.Fork { return v.version.meta.Forks }

// Outages is like [State.Outages].
func (v *View) Outages() command.Outages { return v.version.meta.Outages }

// ScanTouched calls fn, in order, for each change of a user key, a session, a setting, a member or
// the cluster's identity in the revisions after the given one, until fn returns false. Its errors
// are those of ChangesAfter.
func (v *View) ScanTouched(after uint64, fn func(feed.Touched) bool) error {
	if after >= v.Revision() {
		return nil
	}
	if err := v.checkChanges(after, after+1); err != nil {
		return err
	}
	return v.walk(schema.Position{Rev: after + 1}, v.Revision(), func(at schema.Position, enc []byte) (bool, error) {
		o, err := schema.DecodeOutline(at, enc)
		if err != nil {
			return false, err
		}
		t := feed.Touched{Revision: at.Rev, Name: o.Key, Value: o.Value, Deleted: o.Deleted}
		switch {
		case o.Table != schema.TableKV:
			t.Kind = feed.TouchedMember
		case !schema.IsSystem(o.Key):
			t.Kind = feed.TouchedKey
		case strings.HasPrefix(o.Key, SpaceSessions):
			t.Kind, t.Name = feed.TouchedSession, o.Key[len(SpaceSessions):]
		case strings.HasPrefix(o.Key, SpaceSettings):
			t.Kind, t.Name = feed.TouchedSetting, o.Key[len(SpaceSettings):]
		default:
			return true, nil
		}
		return fn(t), nil
	})
}

// ScanVersions calls fn for each selected version of the user keys, until fn returns false. If
// sel.Oldest is below the compaction point, it uses the compaction point. All members and edges
// yield identical changes for one selection. Values are valid until the view is closed.
//
// Its errors are those of GetAt for sel.Revision. It returns command.ErrHistoryAway if sel.Oldest
// has not been backfilled yet.
func (v *View) ScanVersions(sel command.Versions, fn func(command.Change) bool) error {
	if err := v.checkReadable(sel.Revision); err != nil {
		return err
	}
	sel.Oldest = min(max(sel.Oldest, v.OldestRevision()), sel.Revision)
	if sel.Oldest < v.floor {
		return v.errNotBackfilled(sel.Oldest)
	}
	s := versionScan{v: v, sel: sel, back: v.lookback(sel.Revision), fn: fn}
	if schema.IsSystem(sel.Prefix) || s.isPastEnd(sel.From) {
		return nil
	}
	if more, err := s.firstKey(); err != nil || !more {
		return err
	}
	return v.scan(sel.Prefix, skipSystem(sel.Prefix, sel.From), true, func(key string, l located) (bool, error) {
		if s.isPastEnd(key) {
			return false, nil
		}
		return s.key(strings.Clone(key), l)
	})
}

// versionScan is one call of ScanVersions. Its methods report whether the scan continues.
type versionScan struct {
	v    *View
	sel  command.Versions
	back *lookback
	fn   func(command.Change) bool
}

func (s *versionScan) isPastEnd(key string) bool { return s.sel.To != "" && key >= s.sel.To }

// firstKey yields the versions of the key sel.From.
func (s *versionScan) firstKey() (more bool, err error) {
	key, below := s.sel.From, schema.Position{Rev: s.sel.Below.Revision, K: s.sel.Below.K}
	if key == "" || schema.IsSystem(key) || !strings.HasPrefix(key, s.sel.Prefix) {
		return true, nil
	}
	if below.IsZero() {
		l, ok, err := s.v.find(key, true)
		if err != nil || !ok {
			return true, err
		}
		return s.key(key, l)
	}
	if below.Rev < s.sel.Oldest || s.sel.Newest {
		return true, nil // no older version is selected
	}
	// The position may come from another node, so a mismatch does not indicate corruption.
	var c schema.Change
	ok := below.Rev <= s.sel.Revision
	if ok {
		if ok, err = s.v.lookup(below, "", &c); err != nil {
			return false, err
		}
	}
	if !ok || c.Table != schema.TableKV || c.Rec.Key != key {
		return false, command.ErrInvalidCommand.With("key %q has no selected version at revision %d.%d", key, below.Rev, below.K)
	}
	return s.chain(key, s.predecessor(&c))
}

// key yields the versions of a key whose newest change is l.
func (s *versionScan) key(key string, l located) (more bool, err error) {
	l, ok, err := s.back.find(key, l)
	if err != nil || !ok || (l.deleted && l.at.Rev < s.sel.Oldest) {
		return true, err
	}
	return s.chain(key, l.at)
}

// chain yields the version of key at the given position, and its selected predecessors.
func (s *versionScan) chain(key string, at schema.Position) (more bool, err error) {
	var c schema.Change
	for ; !at.IsZero(); at = s.predecessor(&c) {
		if err := s.v.load(at, key, &c); err != nil {
			return false, err
		}
		if !c.Prev.Less(at) {
			return false, s.v.report(statefile.CorruptChange(at, command.ErrCorrupt.With("revision %d.%d follows a later one", at.Rev, at.K)))
		}
		if c.Deleted && at.Rev < s.sel.Oldest {
			break
		}
		// Only the first change of a revision stores the time, and a node that has compacted up to
		// sel.Oldest may have dropped that change.
		var wall int64
		if at.K == 0 || at.Rev >= s.sel.Oldest {
			if wall, err = s.v.wallOf(&c); err != nil {
				return false, err
			}
		}
		if !s.fn(c.Public(wall)) {
			return false, nil
		}
	}
	return true, nil
}

// predecessor returns the position of the version before c, or zero if that is not selected.
func (s *versionScan) predecessor(c *schema.Change) schema.Position {
	if s.sel.Newest || (c.Prev.Rev < s.sel.Oldest && (c.At.Rev <= s.sel.Oldest || c.Created())) {
		return schema.Position{}
	}
	return c.Prev
}
