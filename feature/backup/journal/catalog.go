package journal

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/holdfast-db/holdfast/command"
)

// Span is a gapless range of one timeline. Every point in time within it can be restored.
type Span struct {
	Timeline Timeline
	// Bases is never empty. Segments cover the revisions from the first base to Last, and may
	// overlap.
	Bases, Segments []File
	Last            command.PointInTime
}

// First returns the oldest point in time of the span.
func (s *Span) First() command.PointInTime { return s.Bases[0].To }

// Catalog describes the contents of a journal. It is derived from the file names alone.
type Catalog struct {
	// Spans are in the order in which they were written.
	Spans []Span
	// Faults describe files that are missing or do not belong to the journal.
	Faults []string
	// Files and Bytes count all bases and segments.
	Files, Bytes uint64

	files []File // the files of the journal's own cluster, sorted
	// These files belong to no span. Orphaned files cannot be reached from any base, foreign files
	// belong to other clusters, expired files precede the oldest base, and redundant segments hold
	// only revisions that other segments also hold.
	orphaned, foreign, expired, redundant []File
	// unexplained lists the bases that follow a gap which no marker accounts for.
	unexplained []File
	others      []Object
	// lastTimeline is the highest timeline number that has a base or a marker.
	lastTimeline uint64
	// oldest is the marker before which all files have expired, or the zero File if there is none.
	oldest File
}

// Coverage returns one interval for each span.
func (c *Catalog) Coverage() command.Coverage {
	all := make(command.Coverage, len(c.Spans))
	for i, s := range c.Spans {
		all[i] = command.Interval{
			Timeline: s.Timeline.Number, Start: s.Timeline.Start, Follows: s.Bases[0].From, First: s.First(), Last: s.Last, Until: s.Last.Time,
			Repaired: slices.ContainsFunc(c.files, func(f File) bool { return f.Kind == markerResumed && f.compareEnd(&s.Bases[0]) == 0 }),
		}
		// If no revision lies between two spans, the first one's last state was current until the second began.
		if i > 0 && all[i].Follows == all[i-1].Last.Revision && all[i].First.Time.After(all[i-1].Until) {
			all[i-1].Until = all[i].First.Time
		}
	}
	return all
}

// without returns the catalog that results from removing the named files.
func (c *Catalog) without(names ...string) *Catalog {
	var left []Object
	for _, f := range c.files {
		if !slices.Contains(names, f.Name) {
			left = append(left, f.Object)
		}
	}
	return catalogOf(left)
}

// objects returns the listing from which c was derived.
func (c *Catalog) objects() []Object {
	all := slices.Clone(c.others)
	for _, f := range slices.Concat(c.files, c.foreign) {
		all = append(all, f.Object)
	}
	return all
}

func (c *Catalog) has(name string) bool {
	_, other := c.other(name)
	return other || slices.ContainsFunc(c.files, func(f File) bool { return f.Name == name })
}

// other looks up a file that is not a base, a segment or a marker.
func (c *Catalog) other(name string) (Object, bool) {
	if i := slices.IndexFunc(c.others, func(o Object) bool { return o.Name == name }); i >= 0 {
		return c.others[i], true
	}
	return Object{}, false
}

// needed returns the names of the files that the spans consist of, the bases first.
func (c *Catalog) needed() (names []string) {
	var bases, segments []File
	for _, s := range c.Spans {
		bases, segments = append(bases, s.Bases...), append(segments, s.Segments...)
	}
	for _, f := range append(bases, segments...) {
		names = append(names, f.Name)
	}
	return names
}

// Err returns a command.ErrJournal that describes the first fault, or nil if there are no faults.
func (c *Catalog) Err() error {
	if len(c.Faults) == 0 {
		return nil
	}
	if len(c.Faults) > 1 {
		return command.ErrJournal.With("%s, and %d more", c.Faults[0], len(c.Faults)-1)
	}
	return command.ErrJournal.With("%s", c.Faults[0])
}

// newest returns the last span, which a writer extends, or nil if there are no spans.
func (c *Catalog) newest() *Span {
	if len(c.Spans) == 0 {
		return nil
	}
	return &c.Spans[len(c.Spans)-1]
}

// reaches reports whether the newest span belongs to timeline t, and ends at or after revision.
func (c *Catalog) reaches(t Timeline, revision uint64) bool {
	s := c.newest()
	return s != nil && s.Timeline == t && s.Last.Revision >= revision
}

// List returns the catalog of the journal in s.
//
// A listing that is concurrent with a merge can miss both the merged segment and its parts, and a
// listing that is concurrent with a writer can miss a file but include a later one. List therefore
// lists the store repeatedly, until no journal file has disappeared between two listings. It
// reports faults only after the third attempt.
func List(ctx context.Context, s Store) (*Catalog, error) {
	before, err := s.List(ctx)
	for try := 1; err == nil; try++ {
		var now []Object
		if now, err = s.List(ctx); err != nil {
			break
		}
		there := make(map[string]bool, len(now))
		for _, o := range now {
			there[o.Name] = true
		}
		went := slices.ContainsFunc(before, func(o Object) bool { return !there[o.Name] && namePattern.MatchString(o.Name) })
		if c := catalogOf(now); (!went && (c.Err() == nil || try >= 3)) || try == 100 {
			return c, nil
		}
		before = now
	}
	return nil, err
}

func catalogOf(objects []Object) *Catalog {
	c := &Catalog{}
	for _, o := range objects {
		if f, ok := parseName(o); ok {
			c.files = append(c.files, f)
		} else {
			c.others = append(c.others, o)
		}
	}
	slices.SortFunc(c.files, func(a, b File) int { // if two segments start together, the longer sorts first
		return cmp.Or(a.Timeline.compare(b.Timeline), cmp.Compare(a.From, b.From), cmp.Compare(b.To.Revision, a.To.Revision), cmp.Compare(a.Name, b.Name))
	})
	c.separateForeign()
	for _, f := range c.files {
		if f.Kind == markerOldest {
			c.oldest = f
		}
	}
	var timeline []File
	for _, f := range c.files {
		if f.hasChanges() {
			c.Files, c.Bytes = c.Files+1, c.Bytes+uint64(f.Size)
		}
		if order := f.compareEnd(&c.oldest); order < 0 || (order == 0 && f.Kind == kindSegment) {
			c.expired = append(c.expired, f)
			continue
		}
		if len(timeline) > 0 && timeline[0].Timeline != f.Timeline {
			c.addTimeline(timeline)
			timeline = nil
		}
		timeline = append(timeline, f)
	}
	c.addTimeline(timeline)
	c.findMisnamed()
	return c
}

// compareEnd orders files by the point at which they end.
func (f *File) compareEnd(o *File) int {
	return cmp.Or(f.Timeline.compare(o.Timeline), cmp.Compare(f.To.Revision, o.To.Revision))
}

// findMisnamed adds a fault for each renamed file, unless the file's revisions have expired or
// other files also hold them.
func (c *Catalog) findMisnamed() {
	for _, o := range c.others {
		f, ok := parseMisnamed(o)
		if !ok || f.compareEnd(&c.oldest) < 0 || slices.ContainsFunc(c.Spans, func(s Span) bool {
			return s.Timeline == f.Timeline && s.First().Revision <= f.From+1 && f.To.Revision <= s.Last.Revision
		}) {
			continue
		}
		c.orphaned = append(c.orphaned, f)
		c.fault("%s was not read, because it has been renamed; give it its original name", o.Name)
	}
}

// separateForeign assumes that the cluster with the most files owns the journal, and moves the
// files of other clusters to c.foreign.
func (c *Catalog) separateForeign() {
	count, own := map[string]int{}, ""
	for _, f := range c.files {
		count[f.To.Cluster]++
		if count[f.To.Cluster] > count[own] {
			own = f.To.Cluster
		}
	}
	c.files = slices.DeleteFunc(c.files, func(f File) bool {
		if f.To.Cluster != own {
			c.foreign = append(c.foreign, f)
			c.fault("%s belongs to a cluster other than %s", f.Name, own)
		}
		return f.To.Cluster != own
	})
}

func (c *Catalog) fault(format string, args ...any) {
	c.Faults = append(c.Faults, fmt.Sprintf(format, args...))
}

// addTimeline groups the files of one timeline into spans, and records a fault for each gap.
func (c *Catalog) addTimeline(files []File) {
	var bases, segments []File
	explained := map[uint64]bool{}
	next := c.lastTimeline + 1
	for _, f := range files {
		if f.Kind != kindSegment {
			c.lastTimeline = max(c.lastTimeline, f.Timeline.Number)
		}
		switch f.Kind {
		case kindBase:
			bases = append(bases, f)
		case kindSegment:
			segments = append(segments, f)
		case markerOldest, markerResumed:
			explained[f.To.Revision] = true
		}
	}

	var span *Span
	missing := func(t Timeline, through uint64) {
		if span == nil {
			c.fault("timeline %d has no base up to revision %d", t.Number, through)
		} else {
			c.fault("revisions %d to %d of timeline %d are missing", span.Last.Revision+1, through, t.Number)
		}
	}

	for _, base := range bases {
		at := base.To.Revision
		if span != nil && at <= span.Last.Revision {
			span.Bases = append(span.Bases, base)
			continue
		}

		if at != base.Timeline.Start && !explained[at] {
			c.unexplained = append(c.unexplained, base)
			if len(segments) > 0 {
				missing(base.Timeline, min(segments[0].From, at))
			} else {
				missing(base.Timeline, at)
			}
		} else if base.Timeline.Number > next && !explained[at] {
			c.unexplained = append(c.unexplained, base)
			c.fault("timeline %d is missing", base.Timeline.Number-1)
		}

		c.Spans = append(c.Spans, Span{Timeline: base.Timeline, Bases: []File{base}, Last: base.To})
		for span = c.newest(); len(segments) > 0 && segments[0].From <= span.Last.Revision; segments = segments[1:] {
			switch f := segments[0]; {
			case f.To.Revision > span.Last.Revision:
				span.Segments, span.Last = append(span.Segments, f), f.To
			case f.To.Revision > at:
				c.redundant = append(c.redundant, f)
			default:
				c.orphaned = append(c.orphaned, f)
			}
		}
	}

	if len(segments) > 0 {
		c.orphaned = append(c.orphaned, segments...)
		missing(segments[0].Timeline, segments[0].From)
	}
}
