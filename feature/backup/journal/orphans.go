package journal

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
)

// ReplayOrphans calls fn for each change in the segments that a gap separates from r.Spans[span], up to
// the next span. No state can be restored from those changes. Before the changes that follow a gap, it
// calls gap with the last missing revision.
func (r *Reader) ReplayOrphans(ctx context.Context, span int, gap func(command.PointInTime) error, fn func(*command.Change) error) error {
	s := &r.Spans[span]
	at := s.Last
	for _, f := range r.files {
		if f.Kind != kindSegment || f.Timeline != s.Timeline || f.To.Revision <= at.Revision {
			continue
		}
		if span+1 < len(r.Spans) && f.compareEnd(&r.Spans[span+1].Bases[0]) > 0 {
			break
		}
		blocks, err := f.blocks(ctx, r.store)
		if err == nil && f.From > at.Revision {
			at = blocks[0].from
			err = gap(at)
		}
		if err != nil {
			return err
		}
		if at, err = r.walk(ctx, &Span{Timeline: s.Timeline, Segments: []File{f}}, at, f.To.Revision, visitor{change: fn}); err != nil {
			return err
		}
	}
	return nil
}
