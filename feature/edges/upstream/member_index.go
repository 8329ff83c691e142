package upstream

import (
	"errors"
	"iter"
	"maps"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

const (
	// maxIndexStep is the number of revisions that the index reads at most when it starts. If it falls
	// further behind than this, it starts again.
	maxIndexStep = 250_000
	// A prefix's list of revisions holds at least revisionsPerSite for each site that has the prefix,
	// up to maxRevisions, and at most twice that.
	revisionsPerSite = 1 << 10
	maxRevisions     = 1 << 16
)

// index follows a member's state on behalf of all its edges. It reads each change once, so that
// the cost of a write depends on the sites that it concerns, and not on all sites.
type index struct {
	head edgedb.Head
	// generation increases whenever the state does not continue the one that the index has read.
	generation uint64
	catalogs
	prefixes map[string]*prefixLog
	lengths  []int // the distinct lengths of the keys of prefixes, ascending
}

// prefixLog lists the recent revisions that changed a key under one prefix.
type prefixLog struct {
	// revisions has all such revisions after since, in order. Entries are never overwritten, so a copy
	// of the slice stays valid.
	revisions []uint64
	since     uint64
	sites     []*site
}

// advance brings the index to the revision of v.
func (x *index) advance(v MemberView) (err error) {
	head := v.Head()
	switch lineage, unknown := v.LineageAt(x.head.Revision); {
	case x.generation > 0 && head.Revision == x.head.Revision && head.Lineage == x.head.Lineage:
		if !slices.Equal(x.outages, v.Outages()) { // they change without a revision
			_, err = x.update(v, touched{})
		}
	case x.generation == 0 || unknown != nil || lineage != x.head.Lineage || head.Revision-x.head.Revision > maxIndexStep:
		err = x.restart(v, head)
	default:
		if err = x.read(v, x.head.Revision); errors.Is(err, command.ErrCompacted) {
			err = x.restart(v, head)
		}
	}
	if err != nil {
		x.head = edgedb.Head{Revision: head.Revision + 1} // the next call starts again
		return err
	}
	x.head = head
	return nil
}

// restart rebuilds the index from v. It includes recent history, so that edges that reconnect after
// this node's restart do not each have to search it.
func (x *index) restart(v MemberView, head edgedb.Head) error {
	for _, s := range x.sites {
		s.changed.Notify()
	}
	x.generation++
	x.catalogs, x.prefixes = catalogs{}, nil
	from := max(head.Oldest, head.Restored, head.Revision-min(head.Revision, maxIndexStep))
	for _, f := range v.Forks() {
		from = max(from, f.Begins)
	}
	all, err := readCatalogs(v)
	if err != nil {
		return err
	}
	x.catalogs = *all
	x.trackPrefixes(from)
	err = v.ScanTouched(from, func(t edgedb.Touched) bool {
		if t.Kind == edgedb.TouchedKey {
			x.noteKey(t.Name, t.Revision)
		}
		return true
	})
	if errors.Is(err, command.ErrHistoryAway) {
		x.prefixes = nil
		x.trackPrefixes(head.Revision)
		return nil
	}
	return err
}

// read adds the changes of v after the given revision to the index.
func (x *index) read(v MemberView, after uint64) error {
	var others touched
	if err := v.ScanTouched(after, func(t edgedb.Touched) bool {
		if t.Kind == edgedb.TouchedKey {
			x.noteKey(t.Name, t.Revision)
		} else {
			others.add(t)
		}
		return true
	}); err != nil {
		return err
	}
	subsetsChanged, err := x.update(v, others)
	if subsetsChanged {
		x.trackPrefixes(v.Revision())
	}
	return err
}

// noteKey records a change of a key, and wakes the sites that hold it.
func (x *index) noteKey(key string, revision uint64) {
	for _, n := range x.lengths {
		if n > len(key) {
			return
		}
		l := x.prefixes[key[:n]]
		if l == nil || (len(l.revisions) > 0 && l.revisions[len(l.revisions)-1] == revision) {
			continue
		}
		if keep := min(revisionsPerSite*len(l.sites), maxRevisions); len(l.revisions) >= 2*keep {
			drop := len(l.revisions) - keep
			l.since, l.revisions = l.revisions[drop-1], slices.Clone(l.revisions[drop:])
		}
		l.revisions = append(l.revisions, revision)
		for _, s := range l.sites {
			s.changed.Notify()
		}
	}
}

// trackPrefixes makes x.prefixes match the subsets of x.sites. The list of a new prefix begins
// after the revision passed as since.
func (x *index) trackPrefixes(since uint64) {
	old, lengths := x.prefixes, map[int]bool{}
	x.prefixes = map[string]*prefixLog{}
	for _, s := range x.sites {
		for _, prefix := range s.subset {
			l := x.prefixes[prefix]
			if l == nil {
				l = &prefixLog{since: since}
				if kept := old[prefix]; kept != nil {
					l.since, l.revisions = kept.since, kept.revisions
				}
				x.prefixes[prefix], lengths[len(prefix)] = l, true
			}
			l.sites = append(l.sites, s)
		}
	}
	x.lengths = slices.Sorted(maps.Keys(lengths))
}

// spans returns offer.spans for a site. The result stays valid when the index advances.
func (x *index) spans(s *site) func(after uint64) iter.Seq[Span] {
	lists, since := make([][]uint64, len(s.subset)), uint64(0)
	for i, prefix := range s.subset {
		l := x.prefixes[prefix]
		lists[i], since = l.revisions, max(since, l.since)
	}
	return func(after uint64) iter.Seq[Span] {
		return func(yield func(Span) bool) {
			if after < since {
				if !yield(Span{after + 1, since}) {
					return
				}
				after = since
			}
			for next := firstAfter(lists, after); next != 0; {
				run := Span{next, next}
				for next = firstAfter(lists, run.Last); next == run.Last+1 && next-run.First < searchStep; next = firstAfter(lists, run.Last) {
					run.Last = next
				}
				if !yield(run) {
					return
				}
			}
		}
	}
}

// firstAfter returns the lowest revision in the sorted lists that is above the given one, or 0.
func firstAfter(lists [][]uint64, after uint64) (first uint64) {
	for _, list := range lists {
		if i, _ := slices.BinarySearch(list, after+1); i < len(list) && (first == 0 || list[i] < first) {
			first = list[i]
		}
	}
	return first
}

// applied implements source.applied. An edge has every change up to the next one that concerns its
// site, even if it is cut off.
func (x *index) applied(name string, p Progress) (revision uint64, caughtUp bool) {
	s := x.sites[name]
	switch {
	case s == nil || p.Revision == 0 || (p.Generation != 0 && p.Generation != x.generation):
		return 0, false
	case !slices.Equal(p.subset.Intersect(s.subset), s.subset):
		return 0, false // it lacks the keys of a new prefix, however old they are
	case p.Catalog != s.catalog.Digest():
		return p.Revision, false
	}
	for next := range x.spans(s)(p.Revision) {
		return next.First - 1, false
	}
	return x.head.Revision, true
}
