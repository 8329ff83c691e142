package edgedb

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// unfilled lists the disjoint ranges of keys whose history has not been backfilled yet. For the keys
// of a range, the replica has all changes after the range's Revision, and the last one up to it. From
// and Below say where the backfill continues. The list is never modified.
type unfilled []command.Versions

// since returns the ranges that lack history at or above a compaction point.
func (u unfilled) since(oldest uint64) unfilled {
	return slices.DeleteFunc(slices.Clone(u), func(r command.Versions) bool { return r.Revision < oldest })
}

// within returns the parts of the ranges that are in a subset.
func (u unfilled) within(s command.Subset) (parts unfilled) {
	for _, r := range u {
		for _, r.Prefix = range s.Intersect(command.Subset{r.Prefix}) {
			if r.Overlaps(r) { // otherwise it is empty
				parts = append(parts, r)
			}
		}
	}
	return parts
}

// floor returns the last revision of which the selected keys may lack changes, or 0.
func (u unfilled) floor(keys command.Versions) (revision uint64) {
	for _, r := range u {
		if r.Revision > revision && r.Overlaps(keys) {
			revision = r.Revision
		}
	}
	return revision
}

// unfilledMark separates the held prefixes from the unfilled ranges in the meta record. No subset
// has such a prefix.
const unfilledMark = "\x00"

func (u unfilled) append(b []byte) []byte {
	if len(u) > 0 {
		b = bytesutil.AppendText(b, unfilledMark)
	}
	for _, r := range u {
		b = AppendRange(binary.AppendUvarint(b, r.Revision), r)
	}
	return b
}

// decodeUnfilled reads the ranges that follow unfilledMark.
func decodeUnfilled(f *bytesutil.Fields) (u unfilled) {
	for len(f.Left) > 0 && !f.Failed() {
		revision := f.Uvarint()
		u = append(u, DecodeRange(f))
		u[len(u)-1].Revision = revision
	}
	return u
}

// Unfilled returns the selections of versions that the replica has yet to backfill. It has the newest
// selected version of each key, and lacks the older ones.
func (r *Replica) Unfilled() []command.Versions {
	s := r.current.Load()
	ranges := s.meta.unfilled.since(s.Head.Oldest)
	for i := range ranges {
		ranges[i].Oldest = s.Head.Oldest
	}
	return ranges
}

// HistoryFrom returns the revision after which the replica has all changes if it is backfilling or
// replaying, and otherwise 0.
func (r *Replica) HistoryFrom() uint64 {
	return max(unfilled(r.Unfilled()).floor(command.Versions{}), r.Deferred().Until)
}

// OlderVersions is one step of a backfill.
type OlderVersions struct {
	// Changes holds the next versions of the selections that Unfilled has returned, and Remaining what
	// is left of those selections afterwards.
	Changes   []command.Change
	Remaining []command.Versions
	// Oldest is the compaction point in those selections.
	Oldest uint64
	// Head is the replica's head, with the compaction point of the node that has sent the changes.
	Head Head
}

// Backfill adds older history to the replica. It does nothing if the replica's compaction point has
// moved since the versions were selected: the delete that follows one of them may be gone, and the
// key would then exist again.
func (r *Replica) Backfill(o OlderVersions) error {
	if err := r.write(func(s *snapshot) error {
		if err := validateChanges(o.Changes); err != nil || s.Head.Oldest != o.Oldest {
			return err
		}
		return r.addHistory(o.Changes, func(m *meta) { m.head, m.unfilled = s.successor(o.Head), o.Remaining })
	}); err != nil {
		return fmt.Errorf("add older history to the replica: %w", err)
	}
	return nil
}

// addHistory stores the changes that the replica lacks, in as many commits as that needs, and calls finish in the last one.
// Until then the changes count as missing, so no read uses them, and they are fetched again after a crash.
func (r *Replica) addHistory(changes []command.Change, finish func(*meta)) error {
	for {
		var rest []command.Change
		rd, m, err := r.commit(func(w *writer, m *meta) error {
			stored := w.committed.versions()
			for rest = changes; len(rest) > 0 && !w.isFull(); rest = rest[1:] {
				if c := &rest[0]; !stored.seek(c.Record.Key, c.At) || stored.at != c.At {
					w.putIndexed(c)
				}
			}
			if len(rest) == 0 {
				w.putFormat(expiryFormat) // putMeta raises it again if anything remains
				finish(m)
			}
			return stored.err()
		})
		if err != nil {
			return err
		}
		r.publishCommit(rd, m)
		if len(rest) == 0 {
			return nil
		}
		changes = rest
	}
}

// HistoryFrom returns the last revision of which the keys in a subset may lack changes, or 0 if the
// view has all of their retained history. It disregards the Deferred changes.
func (v *View) HistoryFrom(s command.Subset) uint64 {
	return v.s.meta.unfilled.since(v.s.Head.Oldest).within(s).floor(command.Versions{})
}

// AllowUnfilled makes ChangesAfter return the changes that the view has, even if some keys lack others.
func (v *View) AllowUnfilled() { v.unfilled = true }

// checkFilled returns command.ErrHistoryAway unless the view has all retained changes of the selected
// keys at and above a revision. Reading the state at a revision needs only the changes above it.
func (v *View) checkFilled(keys command.Versions, from uint64) error {
	if floor := v.s.meta.unfilled.floor(keys); floor > 0 && max(from, v.s.Head.Oldest) <= floor {
		return command.ErrHistoryAway.With("this edge is still fetching the history of these keys up to revision %d", floor)
	}
	return nil
}

func onlyKey(key string) command.Versions { return command.Versions{From: key, To: key + "\x00"} }
