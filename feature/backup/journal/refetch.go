package journal

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
)

// fillGaps replaces lost and corrupt files with changes from the cluster's history, if history still has them,
// and updates v.
func (w *Writer) fillGaps(ctx context.Context, v *locationState) (err error) {
	for range refetchRounds {
		if err := w.excludeCorrupt(ctx, v); err != nil {
			return err
		}
		if wrote, err := w.refetch(ctx, v.Catalog); err != nil || !wrote {
			return err
		}
		if v.Catalog, err = List(ctx, w.cfg.Store); err != nil {
			return err
		}
	}
	return w.excludeCorrupt(ctx, v)
}

// refetchRounds limits the iterations of fillGaps, in case the store keeps losing files.
const refetchRounds = 16

// refetch fills the first gap after each span. It reports whether it has written anything.
func (w *Writer) refetch(ctx context.Context, c *Catalog) (wrote bool, err error) {
	for _, gap := range c.gaps() {
		if gap.after == nil {
			err = w.refetchBase(ctx, gap.next)
		} else {
			err = w.refetchSegments(ctx, gap.after, gap.through)
		}
		if errors.Is(err, command.ErrCompacted) || errors.Is(err, command.ErrRevisionNotReached) || errors.Is(err, command.ErrJournal) {
			continue
		} else if err != nil {
			return wrote, err
		}
		w.cfg.Log.Warn("rewrote missing journal files from the cluster's history", "timeline", gap.next.Timeline.Number, "through-revision", gap.through)
		wrote = true
	}
	return wrote, nil
}

// gap is a range of revisions that is missing before a file.
type gap struct {
	after   *Span // the preceding span, or nil if the timeline's first base is missing
	through uint64
	next    *File
}

// gaps returns the gap at the start of each timeline whose first base is missing, and the first gap
// after each span.
func (c *Catalog) gaps() (all []gap) {
	for i := range c.files {
		f := &c.files[i]
		if !f.hasChanges() || f.compareEnd(&c.oldest) <= 0 {
			continue
		}
		g := gap{through: f.From, next: f}
		if f.Kind == kindBase {
			g.through = f.To.Revision
		}
		for k := range c.Spans {
			if s := &c.Spans[k]; s.Timeline == f.Timeline && s.First().Revision < f.To.Revision {
				g.after = s
			}
		}
		missing := (g.after == nil && f.Kind == kindSegment) || (g.after != nil && g.after.Last.Revision < g.through)
		if missing && !slices.ContainsFunc(all, func(o gap) bool { return o.after == g.after && o.next.Timeline == f.Timeline }) {
			all = append(all, g)
		}
	}
	return all
}

// refetchBase writes the missing base that the segment follows.
func (w *Writer) refetchBase(ctx context.Context, segment *File) error {
	blocks, err := segment.blocks(ctx, w.cfg.Store)
	if err != nil {
		return w.noteRead(segment, err)
	}
	return w.addBase(ctx, command.BaseRequest{Revision: segment.From}, func(base command.Base) (Timeline, error) {
		if base.Lineage != blocks[0].from.Lineage {
			return Timeline{}, command.ErrCompacted
		}
		return segment.Timeline, nil
	})
}

// refetchSegments writes the revisions that follow a span, at least through the given one.
func (w *Writer) refetchSegments(ctx context.Context, s *Span, through uint64) error {
	segment := newSegment(s.Last, w.cfg.Recipients)
	for segment.to.Revision < through {
		changes, err := w.cfg.Source.JournalChanges(ctx, segment.to)
		if err != nil {
			return err
		}
		to, err := store.ReadPage(changes, segment.to, math.MaxUint64, nil, nil)
		if err != nil {
			return err
		}
		if to.Revision == segment.to.Revision {
			return command.ErrRevisionNotReached
		}
		if err := segment.add(changes, to); err != nil {
			return err
		}
		if segment.full() || to.Revision >= through {
			f, err := segment.put(ctx, w.cfg.Store, s.Timeline)
			if err != nil {
				return err
			}
			w.noteWritten(f)
		}
	}
	return nil
}
