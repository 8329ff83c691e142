package journal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Point is a point in time in a journal, together with the span that contains it.
type Point struct {
	command.Found
	Span *Span
}

// Newest returns the last point of the journal. It returns an error if there is evidence of later
// files that are missing or unusable.
func (r *Reader) Newest() (Point, error) {
	s := r.newest()
	if s == nil {
		return Point{}, r.empty()
	}
	for i := len(r.Spans) - 1; r.Timeline != 0 && s.Timeline.Number != r.Timeline; i-- {
		if i < 0 {
			return Point{}, command.ErrNoPointInTime.With("there is no timeline %d. Restorable: %s", r.Timeline, r.Coverage().Describe())
		}
		s = &r.Spans[i]
	}
	p := Point{command.Found{Moment: s.Last}, s}
	var err *command.Error
	missing := r.describeMissingEnd()
	endsLater := func(f File) bool {
		return f.compareEnd(&File{Timeline: s.Timeline, To: s.Last}) > 0 && (r.Timeline == 0 || f.Timeline == s.Timeline)
	}
	if len(r.foreign) > 0 || len(r.Skipped) > 0 || slices.ContainsFunc(r.orphaned, endsLater) {
		errors.As(r.Err(), &err)
	} else if missing != "" && (r.Timeline == 0 || r.manifest.End.Timeline == s.Timeline) {
		err = command.ErrJournal.With("%s", missing)
	} else if r.manifestErr != nil {
		err = command.ErrJournal.With("cannot tell whether the newest files are missing, because the manifest is unreadable: %v", r.manifestErr)
	} else {
		return p, nil
	}
	err.Hint = fmt.Sprintf("the available files reach revision %d, which you can select with --rev; %s", s.Last.Revision, err.Hint)
	return p, err
}

// EndUnknown reports whether the location has no manifest, so that Newest and Verify cannot notice
// that the last files are missing. That is no fault, because early releases wrote no manifest.
func (r *Reader) EndUnknown() bool { return r.manifest == nil && r.manifestErr == nil }

// empty returns the error for a location that has no usable span.
func (r *Reader) empty() error {
	if missing := r.describeMissingEnd(); missing != "" {
		return cmp.Or(r.Err(), error(command.ErrJournal.With("%s", missing)))
	}
	return cmp.Or(r.Err(), error(command.ErrNoPointInTime.With("%s contains no journal", r.store)))
}

// ConfirmEnd tells the reader that the journal's last revision was still the cluster's state at t.
func (r *Reader) ConfirmEnd(t time.Time) { r.confirmed = t.Add(1) }

// Coverage returns the intervals that the journal can restore, judging by its file names.
func (r *Reader) Coverage() command.Coverage {
	c := r.Catalog.Coverage()
	if last := len(c) - 1; last >= 0 && r.confirmed.After(c[last].Until) && len(r.Skipped) == 0 {
		c[last].Until = r.confirmed
	}
	return c
}

// AtRevision returns the point with the given revision. See Find.
func (r *Reader) AtRevision(ctx context.Context, revision uint64) (Point, error) {
	return r.Find(ctx, command.Selector{Revision: revision, Timeline: r.Timeline})
}

// AtTime returns the point that was the cluster's state at time t. See Find.
func (r *Reader) AtTime(ctx context.Context, t time.Time) (Point, error) {
	return r.Find(ctx, command.Selector{Time: t, Timeline: r.Timeline})
}

// Find returns the point that want selects, by the rules of command.Coverage.Find. If the journal
// does not cover the point and has missing files, the error names them.
func (r *Reader) Find(ctx context.Context, want command.Selector) (p Point, err error) {
	err = r.RetryWithoutCorruptFiles(func() error {
		if len(r.Spans) == 0 || len(r.foreign) > 0 {
			return r.empty()
		}
		found, i, err := r.Coverage().Find(want, searcher{ctx, r})
		if lacking, ok := errors.AsType[*command.Error](err); ok && errors.Is(err, command.ErrNoPointInTime) && r.Err() != nil {
			return command.ErrJournal.With("%s; %s", faultOf(r.Err()), lacking.Detail)
		}
		p = Point{found, &r.Spans[i]}
		return err
	})
	return p, err
}

// searcher implements command.Searcher for a Reader. Each interval is one of the reader's spans.
type searcher struct {
	ctx context.Context
	*Reader
}

func (r searcher) MomentAt(span int, revision uint64) (command.PointInTime, error) {
	s := &r.Spans[span]
	at := s.base(revision).To
	for _, f := range s.Segments {
		if at.Revision < f.To.Revision && f.To.Revision <= revision {
			at = f.To
		}
	}
	return r.walk(r.ctx, s, at, revision, visitor{})
}

func (r searcher) Crossings(span int, t time.Time) (found []command.Crossing, err error) {
	s := &r.Spans[span]
	at := s.First()
	passes := func(next command.PointInTime) bool { return !at.Time.After(t) && next.Time.After(t) }
	for _, f := range s.Segments {
		if passes(f.To) {
			if _, err := r.walk(r.ctx, s, at, f.To.Revision, visitor{revision: func(next command.PointInTime) {
				if passes(next) {
					found = append(found, command.Crossing{Moment: at, Until: next.Time})
				}
				at = next
			}}); err != nil {
				return nil, err
			}
		}
		at = f.To
	}
	return found, nil
}
