package backup

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/journal"
	"github.com/holdfast-db/holdfast/internal/undo"
	"github.com/holdfast-db/holdfast/store"
)

// FindInHistory finds a moment by its revision, or without one by its time; command.ErrCompacted when history begins later.
func (s *Service) FindInHistory(revision uint64, at time.Time) (found command.Found, err error) {
	if revision == 0 {
		return s.state.MomentAt(at)
	}
	found.Moment, err = s.state.Moment(revision)
	return found, err
}

// PastOfBackup is FindInHistory in the backup, and calls use with the past of a folder then; with change, for the undo of the
// next revision. It fails with command.ErrNoMoment when there is no backup.
func (s *Service) PastOfBackup(ctx context.Context, revision uint64, at time.Time, prefix string, change bool, use func(command.Found, undo.Past) error) error {
	if change {
		return s.ChangesOfBackup(ctx, revision, at, prefix, revision+1, use)
	}
	return s.ChangesOfBackup(ctx, revision, at, prefix, 0, use)
}

// ChangesOfBackup is PastOfBackup with all changes up to and including the revision selected. If the backup ends before
// that revision, history must continue it.
func (s *Service) ChangesOfBackup(ctx context.Context, revision uint64, at time.Time, prefix string, selected uint64, use func(command.Found, undo.Past) error) error {
	r, err := s.openBackup(ctx)
	if err != nil {
		return err
	}
	defer r.Close()
	var p journal.Point
	if revision == 0 {
		p, err = r.AtTime(ctx, at)
	} else {
		p, err = r.AtRevision(ctx, revision)
	}
	if err != nil {
		return unreadable(err)
	}
	last := p.Span.Last
	switch {
	case p.Cluster != command.ShortID(s.state.Head().Cluster.ID):
		return command.ErrJournal.With("it is of cluster %s", p.Cluster)
	case selected > last.Revision && !s.historyContinues(last):
		return command.ErrNoMoment.With("the backup has the changes only up to revision %d (%s), and history does not continue from there: end the range at that revision or earlier", last.Revision, last.Time.Format(time.RFC3339))
	case p.Revision < last.Revision:
	case revision == 0 && p.Span == &r.Spans[len(r.Spans)-1] && last.Revision+1 < s.state.OldestRevision():
		return command.ErrNoMoment.With("the backup does not go on from %s, revision %d", last.Time.Format(time.RFC3339), last.Revision)
	}
	// History says who has deleted a key, from where it begins.
	through := min(last.Revision, max(p.Revision+1, selected, s.state.OldestRevision()))
	return use(p.Found, s.sorted(ctx, func(fn func(*command.Change) error) error {
		_, err := r.Replay(ctx, p, through, &prefix, func(c *command.Change) error {
			if c.At.Revision > max(p.Revision+1, selected) && !c.Deleted {
				return nil
			}
			return fn(c)
		})
		if err != nil {
			return unreadable(err)
		}
		return undo.HistoryLog(ctx, s, prefix, through, selected, undo.ChangesOnly)(fn)
	}))
}

// historyContinues reports whether this node's history has the changes that follow a point of the backup.
func (s *Service) historyContinues(m command.Moment) bool {
	own, err := s.state.Moment(m.Revision)
	return err == nil && own.Lineage == m.Lineage
}

// SortChanges sorts a log by key in temporary files. The log is read to its end before the first change is passed on.
func (s *Service) SortChanges(ctx context.Context, log undo.Log) undo.Past {
	return s.sorted(ctx, store.Replay(log))
}

func (s *Service) openBackup(ctx context.Context) (*journal.Reader, error) {
	settings, err := s.settings()
	if err != nil {
		return nil, err
	}
	if settings == nil {
		first, _ := s.state.Moment(max(s.state.OldestRevision(), 1))
		return nil, command.ErrNoMoment.With("history begins at %s, revision %d, and the cluster keeps no backup", first.Time.Format(time.RFC3339), first.Revision)
	}
	p, err := planOf(settings)
	if err != nil {
		return nil, unreadable(err)
	}
	r, err := p.open(ctx)
	return r, unreadable(err)
}

// unreadable gives the troubles of stores and keys a code.
func unreadable(err error) error {
	if coded := new(command.Error); err == nil || errors.As(err, &coded) {
		return err
	}
	return command.ErrNoMoment.With("history begins later, and this node cannot read the backup: %v", err)
}

// PastOfArchive is the past of a folder as an archive has it. It fills in the moment before it gives the first change.
func (s *Service) PastOfArchive(ctx context.Context, archive io.Reader, prefix string, moment *command.Moment) undo.Past {
	return s.sorted(ctx, func(fn func(*command.Change) error) error {
		info, err := store.ReplayArchive(archive, store.Under(&prefix, fn))
		*moment = command.Moment{Cluster: command.ShortID(info.Cluster), Revision: info.Revision, Time: info.Wall}
		return err
	})
}

func (s *Service) sorted(ctx context.Context, replay store.Replay) undo.Past {
	return func(fn func(command.Change) error) error {
		select {
		case s.sorting <- struct{}{}:
			defer func() { <-s.sorting }()
		case <-ctx.Done():
			return ctx.Err()
		}
		tmp, err := s.state.Scratch()
		if err != nil {
			return err
		}
		return store.SortChanges(tmp, replay, fn)
	}
}
