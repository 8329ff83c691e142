package edge

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
)

// A corrupt file takes no updates, so a repair has to end soon, however long the history of a key is.
// It keeps the history that is right, and leaves the rest to the backfill.

const (
	// maxRefetched and maxRefetchedBytes limit the corrupt versions that a repair fetches one by one.
	maxRefetched      = 8
	maxRefetchedBytes = 256 << 10
	// maxUnfilled is the number of ranges beyond which a repair joins those of a prefix, because every commit
	// stores them until they are filled.
	maxUnfilled = 64
)

// refetch adds the replica's corrupt versions to the working copy if they are few, so that the other
// versions of their keys need not be fetched.
func (s *syncer) refetch(ctx context.Context, keys command.Subset) error {
	missing, err := s.work.Missing(maxRefetched)
	if err != nil {
		return err
	}
	for _, sel := range missing {
		if !keys.Covers(sel.From) || s.bytes >= maxRefetchedBytes {
			continue
		}
		sel.Oldest, sel.Revision = s.head.Oldest, max(sel.Revision, s.head.Oldest)
		if _, err := s.addPage(ctx, []command.Versions{sel}); err != nil {
			return err
		}
	}
	return nil
}

// repair makes ranges whose history differs right from s.base on, and adds them to s.unfilled. The later
// changes arrive as updates, so streams miss none of them.
func (s *syncer) repair(ctx context.Context, ranges []hashedRange) error {
	for _, r := range joinAdjacent(ranges) {
		if n := len(s.unfilled); n >= maxUnfilled && s.unfilled[n-1].Prefix == r.Prefix {
			s.unfilled[n-1].To = r.To
		} else {
			s.unfilled = append(s.unfilled, command.Versions{Revision: s.base, Prefix: r.Prefix, From: r.From, To: r.To})
		}
	}
	ranges, err := s.refine(ctx, ranges, s.atBase)
	if err != nil {
		return err
	}
	return s.replace(ctx, joinAdjacent(ranges), s.atBase, s.base)
}

// atBase selects the versions in a range that were current at s.base, or at a later compaction point.
func (s *syncer) atBase(sel command.Versions) command.Versions {
	sel.Oldest, sel.Revision, sel.Newest = s.head.Oldest, max(s.base, s.head.Oldest), true
	return sel
}

// postponesUpdates reports whether waiting updates are better fetched after the synchronization. That is so if
// the replica is corrupt, because until then clients cannot see them, and a broken link discards them. A revision
// that is partly staged must be completed first, or the synchronization would remove that part from the working copy.
func (s *syncer) postponesUpdates() bool {
	betweenRevisions := s != nil && s.unfinished.staged.Revision == 0
	return betweenRevisions && s.shared && s.head.Revision >= s.latest && s.cfg.Replica.Corruptions() != nil
}
