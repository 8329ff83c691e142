package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/journal"
)

// fork is the last revision of a journal's timeline that the cluster has kept.
type fork struct{ timeline, revision uint64 }

// findForks returns the points at which the cluster has left the journal's timelines, the oldest first.
func (f *recovery) findForks(cmd *cobra.Command, c *client.Client, r *journal.Reader) (points []journal.Point, err error) {
	ctx := cmd.Context()
	newest, err := intactEnd(r)
	if err != nil {
		return nil, err
	}
	// This fails with another error if the journal is another cluster's.
	if _, err := c.JournalChanges(ctx, newest.Moment); err != nil && !errors.Is(err, command.ErrCompacted) {
		return nil, err
	}
	forks, err := promotionForks(ctx, c, r.Coverage())
	if err != nil {
		return nil, err
	}
	if r.Timeline != 0 {
		forks = slices.DeleteFunc(forks, func(k fork) bool { return k.timeline != r.Timeline })
	}
	switch {
	case r.Timeline == 0 && (len(forks) == 0 || f.after > 0):
		return nil, refuse("after a rollback of disks, give the abandoned timeline as --timeline", "no timeline to recover from is known; %s has %s", f.files.place, r.Coverage().Describe())
	case len(forks) == 0:
		kept, err := lastKept(ctx, c, r, newest.Span)
		if err != nil {
			return nil, err
		}
		forks = []fork{{r.Timeline, kept}}
	}
	if found := forks[0].revision; f.after > 0 {
		if forks[0].revision = f.after; found != 0 && found != f.after {
			fmt.Fprintf(cmd.ErrOrStderr(), "warning: the cluster has this timeline up to revision %d, not %d\n", found, f.after)
		}
	}
	for _, k := range forks {
		if k.revision == 0 {
			return nil, refuse("give --timeline, and the last revision that the cluster has kept of it as --after-rev", "history no longer shows where the cluster left timeline %d", k.timeline)
		}
		r.Timeline = k.timeline
		end, err := intactEnd(r)
		if err != nil {
			return nil, err
		}
		p, err := r.AtRevision(ctx, min(k.revision, end.Revision))
		if err != nil {
			return nil, err
		}
		if p.Span != end.Span {
			return nil, command.ErrJournal.With("timeline %d has a gap after revision %d", k.timeline, p.Span.Last.Revision)
		}
		points = append(points, p)
	}
	return points, nil
}

// intactEnd is Reader.Newest, with a remedy that fits a recovery.
func intactEnd(r *journal.Reader) (journal.Point, error) {
	end, err := r.Newest()
	if errors.Is(err, command.ErrJournal) {
		err = refuse("copy the missing files from elsewhere if you can; after holdfast journal --repair, only the writes before the gap can be recovered", "%w", err)
	}
	return end, err
}

// promotionForks returns the forks that site promotions have made.
func promotionForks(ctx context.Context, c *client.Client, coverage command.Coverage) (forks []fork, err error) {
	for i := 1; i < len(coverage); i++ {
		if was, next := &coverage[i-1], &coverage[i]; next.First.Epoch > was.First.Epoch {
			forks = append(forks, fork{was.Timeline, promotedFrom(next.Follows, next.First.Revision)})
		}
	}
	// No writer may have followed the current home yet. The header of the base that it would get says where that began.
	var base command.Base
	err = c.JournalBase(ctx, command.BaseRequest{Earliest: true}, func(b command.Base) io.Writer { base = b; return refusingWriter{} })
	if base.Epoch == 0 {
		return nil, err
	}
	if last := &coverage[len(coverage)-1]; base.Epoch > last.First.Epoch {
		forks = append(forks, fork{last.Timeline, promotedFrom(base.Follows, base.Revision)})
	}
	return forks, nil
}

// promotedFrom returns the revision that an epoch continues from, given a base in it; 0 if the base is not the epoch's first
// revision. Revisions leap at a promotion, so only that one does not directly follow its predecessor.
func promotedFrom(follows, base uint64) uint64 {
	if follows+1 == base {
		return 0
	}
	return follows
}

// refusingWriter ends a download of which only the header is needed.
type refusingWriter struct{}

func (refusingWriter) Write([]byte) (int, error) { return 0, io.ErrClosedPipe }

// lastKept searches the cluster's history for the last revision of a span that it has too. It returns 0 if history begins
// later.
func lastKept(ctx context.Context, c *client.Client, r *journal.Reader, s *journal.Span) (kept uint64, err error) {
	low, high := s.First().Revision, s.Last.Revision
	if b, err := c.Backup(ctx); err == nil && len(b.Coverage) > 0 {
		low = max(low, b.Coverage[0].First.Revision)
	}
	for low <= high {
		p, err := r.AtRevision(ctx, low+(high-low)/2)
		if err != nil {
			return 0, err
		}
		switch _, err := c.JournalChanges(ctx, p.Moment); {
		case err == nil:
			kept, low = p.Revision, p.Revision+1
		case errors.Is(err, command.ErrCompacted):
			high = p.Revision - 1
		default:
			return 0, err
		}
	}
	return kept, nil
}
