package backup

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/feature/backup/undo"
)

// KeyHistoryOfBackup returns the newest changes of key that the backup has up to the revision passed
// as through, newest first, and at most limit of them. It stops early once it has reached the
// revision passed as from. bound is the first revision after which the backup has no gap. As in
// history, the last change may be older than that, and then gives the key's state at that revision.
// It returns command.ErrNoPointInTime if there is no backup, or if the backup lacks through. bound is then
// the last earlier revision that the backup has, or 0.
func (s *Service) KeyHistoryOfBackup(ctx context.Context, key string, from, through uint64, limit int) (changes []command.Change, bound uint64, err error) {
	select {
	case s.sorting <- struct{}{}: // it costs about as much as an undo from the backup
		defer func() { <-s.sorting }()
	case <-ctx.Done():
		return nil, 0, ctx.Err()
	}

	r, err := s.openBackup(ctx)
	if err != nil {
		return nil, 0, err
	}
	defer r.Close()

	// Find rejects a revision that lies on two timelines.
	p, err := r.Find(ctx, command.Selector{Revision: through})
	if err != nil {
		return nil, lastBeforeGap(r.Coverage(), through), wrapReadError(err)
	}
	if p.Cluster != s.cluster() {
		return nil, 0, command.ErrJournal.With("the backup belongs to cluster %s", p.Cluster)
	}

	span := *p.Span
	for i, base := range slices.Backward(span.Bases) {
		start := base.To.Revision
		if i > 0 && start >= through {
			continue
		}

		var found []command.Change
		collect := func(c *command.Change) error {
			if c.Record.Key == key && (i == 0 || c.At.Revision > start) {
				found = append(found[max(len(found)+1-(limit-len(changes)), 0):], cloneChange(c, key))
			}
			return nil
		}
		at := journal.Point{Moment: base.To, Span: &span}
		if err := r.RetryWithoutCorruptFiles(func() error {
			found = nil
			if i > 0 { // The record in a later base is also in the preceding files, which have its time and author.
				return r.ReplayChanges(ctx, at, through, &key, collect)
			}
			_, err := r.Replay(ctx, at, through, &key, collect)
			return err
		}); err != nil {
			return nil, 0, wrapReadError(err)
		}

		slices.Reverse(found)
		if changes, through = append(changes, found...), start; len(changes) >= limit || start < from {
			break
		}
	}
	return changes, span.First().Revision, nil
}

// lastBeforeGap returns the last revision of c before the given one, or 0 if that is not in a gap.
func lastBeforeGap(c command.Coverage, revision uint64) (last uint64) {
	for _, i := range c {
		if i.Last.Revision < revision {
			last = max(last, i.Last.Revision)
		} else if i.First.Revision <= revision {
			return 0
		}
	}
	return last
}

// cloneChange returns a copy of c, a change of key, that shares no memory with it.
func cloneChange(c *command.Change, key string) command.Change {
	clone := *c
	rec := &clone.Record
	rec.Key, rec.Session, rec.Value, clone.Author = key, strings.Clone(rec.Session), bytes.Clone(rec.Value), bytes.Clone(c.Author)
	return clone
}

// ScanBackup implements http.Backup.
func (s *Service) ScanBackup(ctx context.Context, revision uint64, prefix string, fn func(command.Change) error) error {
	return s.ChangesOfBackup(ctx, revision, time.Time{}, prefix, 0, func(_ command.Found, past undo.Past) error { return past(fn) })
}
