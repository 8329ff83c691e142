package lost

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/internal/util/phrase"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// fork is the point at which the cluster's history diverged from one of a journal's spans.
type fork struct {
	span int
	// kept is the last revision that the cluster has in common with the span's history, or 0 if
	// unknown. If the cluster has none of the span's changes, this revision lies before the start
	// of the span.
	kept uint64
	// found is the value of kept that --after-rev has replaced, or 0.
	found uint64
	// Point is the position in the span after which its changes were lost.
	journal.Point
}

// findForks returns the points at which the cluster diverged from the journal's timelines, oldest
// first.
func (f *journalSource) findForks(ctx context.Context, c *client.Client, r *journal.Reader) (forks []fork, err error) {
	coverage := r.Coverage()
	WarnIfEndUnknown(f.opt.Notes, r)
	newest, err := intactEnd(r)
	if err != nil {
		return nil, err
	}

	// This fails with an error other than ErrCompacted if the journal belongs to another cluster.
	if _, err := c.JournalChanges(ctx, newest.Moment); err != nil && !errors.Is(err, command.ErrCompacted) {
		// The command fails either way, so this read only improves the message.
		if hazard, _ := DescribeForeign(ctx, c, newest.Cluster, f.opt.Prefix); hazard != "" {
			return nil, problem.New("check the address and the location", "%s: %w", hazard, err)
		}
		return nil, err
	}

	if forks, err = promotionForks(ctx, c, coverage); err != nil {
		return nil, err
	}
	lost := slices.Clone(forks)
	if r.Timeline != 0 {
		forks = slices.DeleteFunc(forks, func(k fork) bool { return coverage[k.span].Timeline != r.Timeline })
	}
	switch {
	case r.Timeline == 0 && (len(forks) == 0 || f.opt.After > 0):
		return nil, problem.New("if the disks were reverted, specify the abandoned timeline with --timeline",
			"cannot tell which timeline to recover from; %s has %s", f.name, coverage.Describe())
	case len(forks) == 0:
		selected := slices.IndexFunc(coverage, func(i command.Interval) bool { return i.Last == newest.Moment })
		if lost, err = revertForks(ctx, c, r, selected); err != nil {
			return nil, err
		}
		forks = lost
		if f.opt.After > 0 {
			forks = []fork{lost[selected-lost[0].span]}
		}
	}

	if err := checkLostRestore(coverage, lost, forks[0]); err != nil && f.opt.After == 0 {
		return nil, err
	} else if err != nil {
		fmt.Fprintln(f.opt.Notes, "warning: the lost writes continue in a later timeline, which is not recovered; holdfast backup journal verify lists it")
	}

	if f.opt.After > 0 {
		found := forks[0].kept
		forks[0].kept, forks[0].found = f.opt.After, found
		if found >= coverage[forks[0].span].First.Revision && found != f.opt.After {
			fmt.Fprintf(f.opt.Notes, "warning: the cluster has this timeline up to revision %d, not %d\n", found, f.opt.After)
		}
	}

	for i := range forks {
		if err := forks[i].locate(ctx, r, coverage); err != nil {
			return nil, err
		}
	}
	return forks, nil
}

// revertForks returns a fork for the selected span and for each adjacent one that the same disk revert has lost,
// oldest first. A restore or a jump of revisions among the lost writes splits them into several spans.
func revertForks(ctx context.Context, c *client.Client, r *journal.Reader, selected int) (forks []fork, err error) {
	coverage := r.Coverage()
	keptOf := func(span int) (uint64, error) {
		r.Timeline = coverage[span].Timeline
		return lastKept(ctx, c, r, &r.Spans[span])
	}
	first := selected
	kept, err := keptOf(first)
	for err == nil && kept == 0 && Continues(coverage, first) {
		first--
		kept, err = keptOf(first)
	}
	if err != nil || kept == 0 {
		return []fork{{span: selected}}, err
	}
	forks = []fork{{span: first, kept: kept}}
	for next := first + 1; Continues(coverage, next); next++ {
		// History reaches back to kept, so it has a part of every later span that was not lost.
		if shared, err := keptOf(next); err != nil || shared > 0 {
			return forks, err
		}
		forks = append(forks, fork{span: next, kept: kept})
	}
	return forks, nil
}

// Continues reports whether interval i exists and begins at or after the end of the previous one.
func Continues(c command.Coverage, i int) bool {
	return 0 < i && i < len(c) && c[i].Follows >= c[i-1].Last.Revision
}

// checkLostRestore rejects a recovery from k if the lost writes continue with a restore or a gap. The keys would
// get outdated values, such as those that the restore had replaced.
func checkLostRestore(c command.Coverage, lost []fork, k fork) error {
	var replaced, last *command.Interval
	for i := k.span + 1; k.kept > 0 && Continues(c, i) && slices.ContainsFunc(lost, func(l fork) bool { return l.span == i && l.kept == k.kept }); i++ {
		if last = &c[i]; !keepsKeys(&c[i-1], last) {
			replaced = last
		}
	}
	if replaced == nil {
		return nil
	}
	return lostRestoreError(k.kept, replaced, last)
}

// lostRestoreError explains that the start of span cannot be recovered key by key. The lost writes end with last.
func lostRestoreError(kept uint64, span, last *command.Interval) error {
	return problem.New(fmt.Sprintf("to return to the last lost state, use holdfast restore --timeline %d --from LOCATION; to recover only its later writes, give --timeline %d --after-rev %d",
		last.Timeline, span.Timeline, span.First.Revision),
		"the cluster continues from revision %d, and lacks the restore or the missed changes with which timeline %d begins", kept, span.Timeline)
}

// locate sets k.Point.
func (k *fork) locate(ctx context.Context, r *journal.Reader, coverage command.Coverage) (err error) {
	span := &coverage[k.span]
	r.Timeline = span.Timeline
	switch {
	case k.kept == 0:
		return problem.New("specify --timeline, and --after-rev with the last revision of it that the cluster still has, or with its first revision if all of it is lost; if you have already restored that timeline, run holdfast backup acknowledge NAME instead",
			"history no longer shows where the cluster left timeline %d, which begins at revision %d", span.Timeline, span.First.Revision)
	case k.kept < span.First.Revision && (k.span == 0 || !keepsKeys(&coverage[k.span-1], span)):
		return lostRestoreError(k.kept, span, span)
	}
	if _, err := intactEnd(r); err != nil {
		return err
	}
	k.Point, err = r.AtRevision(ctx, min(max(k.kept, span.First.Revision), span.Last.Revision))
	return err
}

// intactEnd is Reader.Newest, with a remedy that fits a recovery.
func intactEnd(r *journal.Reader) (journal.Point, error) {
	end, err := r.Newest()
	if errors.Is(err, command.ErrJournal) {
		err = problem.New("copy the missing files from elsewhere if you can; after holdfast backup journal --repair, only the writes before the gap can be recovered",
			"%w", err)
	}
	return end, err
}

// promotionForks traces the cluster's ancestry backwards through the journal's spans. It returns
// the points at which site promotions diverged from those spans, oldest first.
func promotionForks(ctx context.Context, c *client.Client, coverage command.Coverage) (forks []fork, err error) {
	// The header of the earliest available base shows where the current home site's history began,
	// even if no journal writer has followed that site yet.
	own, err := BaseHeader(ctx, c, command.BaseRequest{Earliest: true, After: coverage[len(coverage)-1].Last})
	if err != nil {
		return nil, err
	}
	next := command.Interval{Follows: own.Follows, First: own.Moment} // the oldest ancestor found so far
	for i, span := range slices.Backward(coverage) {
		switch {
		case span.First.Lineage == next.First.Lineage:
			next = span
		case beginsEpoch(&next) && next.First.Epoch > 1 && (span.First.Epoch < next.First.Epoch || beginsEpoch(&span)):
			forks = append(forks, fork{span: i, kept: next.Follows})
			if span.First.Revision <= next.Follows {
				next = span
			}
		// A promotion followed this span, but its revision is unknown: history no longer reaches
		// back to the promotion, and no base was taken at that point.
		case span.First.Epoch < next.First.Epoch:
			forks, next = append(forks, fork{span: i}), span
		case span.First.Revision <= next.First.Revision:
			next = span
		}
	}
	slices.Reverse(forks)
	return forks, nil
}

// beginsEpoch reports whether an interval starts with the jump in revisions that a site promotion
// causes.
func beginsEpoch(i *command.Interval) bool {
	return isEpochJump(i.Follows, i.First.Revision)
}

func isEpochJump(from, to uint64) bool { return to > from && (to-from)%(1<<32) == 0 }

// keepsKeys reports whether next begins with a site promotion, or with an advance of revisions at the end
// of prev. Unlike a restore, neither changes any key.
func keepsKeys(prev, next *command.Interval) bool {
	if beginsEpoch(next) {
		return prev.First.Epoch < next.First.Epoch
	}
	return next.Follows == prev.Last.Revision && command.IsJump(next.Follows, next.First.Revision)
}

// BaseHeader returns the header of a base snapshot without downloading its contents.
func BaseHeader(ctx context.Context, c *client.Client, want command.BaseRequest) (base command.Base, err error) {
	err = c.JournalBase(ctx, want, func(b command.Base) io.Writer { base = b; return failingWriter{} })
	if base.Revision > 0 {
		return base, nil
	}
	return base, err
}

// failingWriter aborts a download of which only the header is needed.
type failingWriter struct{}

func (failingWriter) Write([]byte) (int, error) { return 0, io.ErrClosedPipe }

// oldestInHistory returns the first revision of the cluster's history, or 0 if it is unknown.
func oldestInHistory(ctx context.Context, c *client.Client) uint64 {
	if b, err := c.Backup(ctx); err == nil && len(b.Coverage) > 0 {
		return b.Coverage[0].First.Revision
	}
	return 0
}

// lastKept returns the last revision of span s that is also in the cluster's history, using a
// binary search. It returns 0 if the cluster's retained history does not reach back to any revision
// that the two share.
func lastKept(ctx context.Context, c *client.Client, r *journal.Reader, s *journal.Span) (kept uint64, err error) {
	low, high := max(s.First().Revision, oldestInHistory(ctx, c)), s.Last.Revision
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
	// The search misses the last revision before a promotion, because the cluster has that revision
	// but does not serve changes from it. So check the next candidate separately, by comparing its
	// lineage in the journal and in the cluster.
	if p, err := r.AtRevision(ctx, low); err == nil && low <= s.Last.Revision {
		if own, _ := BaseHeader(ctx, c, command.BaseRequest{Revision: low}); own.Lineage == p.Lineage {
			return low, nil
		}
	}
	return kept, nil
}

// checkOtherJournals returns an error if another journal may have later acknowledged writes.
// A journal that follows the cluster again has reported its lost writes.
func (f *journalSource) checkOtherJournals(ctx context.Context, c *client.Client) error {
	journals, _ := c.Journals(ctx) // after an error, all journals stay in doubt
	b, err := c.Backup(ctx)
	inDoubt := map[string][]string{}
	for prefix, names := range f.elsewhere {
		for _, name := range names {
			follows := slices.ContainsFunc(journals, func(j command.Journal) bool { return j.Name == name && j.State == command.JournalCaughtUp })
			unread := func(l command.Loss) bool { return l.Name == name && l.Last.Revision > f.end && !f.hasRead(l.Last) }
			if err != nil || !follows || slices.ContainsFunc(b.Unrecovered, unread) {
				inDoubt[prefix] = append(inDoubt[prefix], name)
			}
		}
	}
	if len(inDoubt) == 0 {
		return nil
	}
	return problem.New("connect those journals to this cluster, and run holdfast backup journal recover for them too",
		"%s", DescribeElsewhere(inDoubt, f.end))
}

// departureError says that the lost writes continue after a backup's end.
func departureError(d *journal.Departure) error {
	remedy := "recover them from a journal or a set-aside file if you have one, and stop the clients that may have acquired locks since"
	if d.To != "" {
		remedy = "run holdfast backup journal recover for that location too; holdfast doctor shows the command if the cluster can read it"
	}
	return problem.New(remedy, "the recovery is incomplete: %s", d)
}

// DescribeElsewhere explains snapfile.SourceLocks.Elsewhere for a source that ends at the given revision.
func DescribeElsewhere(elsewhere map[string][]string, revision uint64) string {
	var prefixes, names []string
	for _, prefix := range slices.Sorted(maps.Keys(elsewhere)) {
		prefixes, names = append(prefixes, fmt.Sprintf("%q", prefix)), append(names, elsewhere[prefix]...)
	}
	slices.Sort(names)
	return fmt.Sprintf("writes under %s did not have to wait for this source, so acknowledged writes after revision %d may be only in %s",
		phrase.Some(prefixes, namesShown), revision, phrase.Some(slices.Compact(names), namesShown))
}

// DescribeForeign names both clusters if source is the ID of another cluster than that of c, and otherwise
// returns "". The token needs access only to prefix.
func DescribeForeign(ctx context.Context, c *client.Client, source, prefix string) (string, error) {
	if source == "" {
		return "", nil
	}
	_, meta, err := c.Keys(ctx, prefix, "", client.Stale(), client.Limit(1))
	if own := command.ShortID(meta.ClusterID()); own != "" && own != command.ShortID(source) {
		return fmt.Sprintf("the data is from cluster %s, but %s belongs to cluster %s", command.ShortID(source), meta.Address, own), nil
	}
	return "", err
}
