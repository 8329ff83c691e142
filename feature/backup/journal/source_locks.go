package journal

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// sourceLocks returns everything that the journal knows about holders, pauses and revisions, for a restore of p,
// which has the given locks. It never fails, because unreadable files may be the very reason for restoring p.
// The pause then allows for unknown holders.
func (r *Reader) sourceLocks(ctx context.Context, p Point, locks *Locks) (source snapfile.SourceLocks) {
	for _, span := range r.listed.Spans {
		if span.Last.Revision > p.Revision {
			source.Reached = max(source.Reached, span.Last.Revision)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(locks.unrecovered)) {
		source.Unrecovered = append(source.Unrecovered, locks.unrecovered[key]...)
	}

	later := *r // r must not skip the files that this reader finds corrupt
	later.trusting = false
	read, ownPause := p, locks.pause
	if s := r.newest(); s != nil && s.Last.Lineage != p.Lineage {
		if s.Timeline != p.Span.Timeline { // the newest timeline may never have known these holders
			source.Add(locks.Current()...)
		}
		if atEnd, err := later.locksAt(ctx, Point{command.Found{Moment: s.Last}, s}); err == nil {
			locks, read.Moment, read.Span = atEnd, s.Last, s
		}
	}

	source.Add(locks.Current()...)
	if read.Span.Timeline != p.Span.Timeline && r.TargetHas != nil && r.TargetHas(ctx, read.Moment) {
		source.AddPause(ownPause, p.Stamp)
	} else {
		source.AddPause(locks.pause, read.Stamp)
	}

	rest := r.filesAfter(read)
	for _, f := range rest {
		source.Reached = max(source.Reached, f.To.Revision)
	}
	if len(rest) > 0 || r.manifest == nil {
		locks, read.Stamp = later.locksBeyond(ctx, read, locks, rest)
		source.Add(locks.Current()...)
		source.AddPause(locks.pause, read.Stamp)
		source.Doubt()
	}

	for _, r := range locks.required {
		source.Required = append(source.Required, r.Prefix)
	}
	source.Elsewhere = r.MetElsewhere(locks.required)
	return source
}

// locksBeyond follows the locks at p through the intact ones of the later files, across any gaps, and also returns
// the cluster time that it has reached. A holder whose session was created in a gap counts as one without a TTL.
func (r *Reader) locksBeyond(ctx context.Context, p Point, locks *Locks, files []File) (*Locks, command.Stamp) {
	slices.SortFunc(files, func(a, b File) int { return cmp.Or(a.compareEnd(&b), cmp.Compare(a.From, b.From)) })
	last := File{Timeline: p.Span.Timeline, To: p.Moment}
	for _, f := range slices.Backward(files) {
		if f.Kind != kindBase {
			continue
		}
		inBase := NewLocks()
		if info, err := f.replayBase(ctx, r.store, r.ids, func(c *command.Change) error { inBase.Observe(c); return nil }); err == nil {
			inBase.observeBase(info)
			locks, last = inBase, f
			break
		}
	}
	observe := visitor{change: func(c *command.Change) error { locks.Observe(c); return nil }}
	for _, f := range files {
		if f.Kind != kindSegment || f.compareEnd(&last) <= 0 {
			continue
		}
		blocks, _ := f.blocks(ctx, r.store) // an unreadable file is one more gap
		for _, b := range blocks {
			if _, err := b.replay(&f, r.ids, b.from, b.to.Revision, observe); err == nil {
				last = f
			}
		}
	}
	return locks, last.To.Stamp
}

// MetElsewhere returns the requirements that other journals can meet without this one, as the names of those
// journals by prefix.
func (r *Reader) MetElsewhere(required []command.JournalRequirement) map[string][]string {
	if r.manifest == nil { // the journal's own name is unknown
		return nil
	}
	others := map[string][]string{}
	for _, req := range required {
		names, need := command.ParseJournaled(req.Journaled)
		if names = slices.DeleteFunc(names, func(name string) bool { return name == r.manifest.Writer }); len(names) >= max(need, 1) {
			others[req.Prefix] = names
		}
	}
	return others
}
