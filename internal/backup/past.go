package backup

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/backup/journal"
	"github.com/holdfast-db/holdfast/internal/backup/undo"
	"github.com/holdfast-db/holdfast/store"
)

// FindInHistory finds a point in history by its revision, or by its time if that is 0. It fails with command.ErrCompacted if
// history begins later, and with command.ErrNoMoment if the time also fits a timeline that the cluster has left.
func (s *Service) FindInHistory(revision uint64, at time.Time) (found command.Found, err error) {
	if revision > 0 {
		found.Moment, err = s.state.Moment(revision)
		return found, err
	}
	if found, err = s.state.MomentAt(at); err != nil {
		return found, err
	}
	return found, s.checkTimelines(at, found)
}

// ChangesOfBackup finds a point in the backup, as FindInHistory does in history. It calls use with the state of a prefix at
// that point, and with all changes up to and including the revision selected. If the backup ends before that revision,
// history must continue it. It fails with command.ErrNoMoment if there is no backup.
func (s *Service) ChangesOfBackup(ctx context.Context, revision uint64, at time.Time, prefix string, selected uint64, use func(command.Found, undo.Past) error) error {
	r, err := s.openBackup(ctx)
	if err != nil {
		return err
	}
	defer r.Close()
	p, err := r.Find(ctx, command.Selector{Revision: revision, Time: at})
	if err != nil {
		return s.withOtherSources(ctx, wrapReadError(err))
	}
	last := p.Span.Last
	switch {
	case p.Cluster != s.cluster():
		return command.ErrJournal.With("it is of cluster %s", p.Cluster)
	case selected > last.Revision && !s.historyContinues(last):
		return command.ErrNoMoment.With("the backup has the changes only up to revision %d (%s), and history does not continue from there: end the range at that revision or earlier", last.Revision, last.Time.Format(time.RFC3339))
	}
	// History says who has deleted a key, from where it begins.
	through := min(last.Revision, max(p.Revision+1, selected, s.state.OldestRevision()))
	failed := false // the last attempt could not read the backup
	past := s.sorted(ctx, func(fn func(*command.Change) error) error {
		_, err := r.Replay(ctx, p, through, &prefix, func(c *command.Change) error {
			if c.At.Revision > max(p.Revision+1, selected) && !c.Deleted {
				return nil
			}
			return fn(c)
		})
		if failed = err != nil; failed {
			return err
		}
		return undo.HistoryLog(ctx, s, prefix, through, selected, undo.ChangesOnly)(fn)
	})
	// The sort reads all files before it passes on the first change, so it can start over.
	return use(p.Found, func(fn func(command.Change) error) error {
		err := r.Tolerate(func() error { return past(fn) })
		if failed {
			return wrapReadError(err)
		}
		return err
	})
}

// withOtherSources adds what history and journals can restore to an error which says that the backup cannot.
func (s *Service) withOtherSources(ctx context.Context, err error) error {
	lacking, ok := errors.AsType[*command.Error](err)
	if !ok || !errors.Is(err, command.ErrNoMoment) {
		return err
	}
	b, _ := s.Backup(ctx) // without a leader it still has the coverage of history
	others := slices.DeleteFunc(b.Coverage, func(i command.Interval) bool { return i.Source == command.SourceBackup })
	return lacking.With("%s. Other sources: %s", lacking.Detail, others.Describe())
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
		return nil, s.withOtherSources(ctx, command.ErrNoMoment.With("history begins later, and the cluster keeps no backup"))
	}
	p, err := parseSettings(settings)
	if err != nil {
		return nil, wrapReadError(err)
	}
	r, err := p.open(ctx)
	return r, wrapReadError(err)
}

// wrapReadError gives the troubles of stores and keys a code.
func wrapReadError(err error) error {
	if _, coded := errors.AsType[*command.Error](err); err == nil || coded {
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
