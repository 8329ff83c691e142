package backup

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/feature/backup/undo"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// FindInHistory looks up a point in this node's history by revision, or by time if revision is 0.
// It returns command.ErrCompacted if history starts after that point, and command.ErrNoPointInTime if
// the time is ambiguous because it also falls within an earlier timeline of the cluster.
func (s *Service) FindInHistory(revision uint64, at time.Time) (found command.Found, err error) {
	if revision > 0 {
		found.Moment, err = s.state.PointOf(revision)
		return found, err
	}
	return s.findTime(at, nil)
}

// findTime looks up a time in this node's history. abandoned is passed to checkTimelines.
func (s *Service) findTime(at time.Time, abandoned command.Coverage) (command.Found, error) {
	found, err := s.state.MomentAt(at)
	if err != nil {
		return found, err
	}
	return found, s.checkTimelines(at, found, abandoned)
}

// ChangesOfBackup looks up a point in the backup by revision or time, as FindInHistory does in
// history. It calls the function use with the state of the prefix at that point, plus all later
// changes up to and including the revision passed as selected. If the backup ends before that
// revision, history must contain the remaining changes. It returns command.ErrNoPointInTime if the
// cluster has no backup.
func (s *Service) ChangesOfBackup(
	ctx context.Context, revision uint64, at time.Time, prefix string, selected uint64, use func(command.Found, undo.Past) error,
) error {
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
		return command.ErrJournal.With("the backup belongs to cluster %s", p.Cluster)
	case selected > last.Revision && !s.historyContinues(last):
		return command.ErrNoPointInTime.With("the backup has the changes only up to revision %d (%s), and history does not continue from there: end the range at that revision or earlier",
			last.Revision, last.Time.Format(time.RFC3339))
	}

	// Read the backup at least up to the oldest revision in this node's history, so that the undo
	// learns who deleted each key. The authors of later deletes are available from history.
	through := min(last.Revision, max(p.Revision+1, selected, s.state.OldestRevision()))
	failed := false // the last attempt could not read the backup
	past := s.sorted(ctx, func(fn func(*command.Change) error) error {
		_, err := r.ReplayMarked(ctx, p, through, &prefix, func(c *command.Change) error {
			if c.At.Revision > max(p.Revision+1, selected) && !c.Deleted {
				return nil
			}
			return fn(c)
		})
		if failed = err != nil; failed {
			return err
		}
		return undo.HistoryLog(ctx, s, prefix, through, selected, undo.ChangesOnly)(s.marking(fn))
	})

	// The sort reads all files before it emits the first change, so it is safe to retry.
	return use(p.Found, func(fn func(command.Change) error) error {
		err := r.RetryWithoutCorruptFiles(func() error { return past(fn) })
		if failed {
			return wrapReadError(err)
		}
		return err
	})
}

// withOtherSources extends a command.ErrNoPointInTime error from the backup with the intervals that
// history and other journals can restore. It returns any other error unchanged.
func (s *Service) withOtherSources(ctx context.Context, err error) error {
	lacking, ok := errors.AsType[*command.Error](err)
	if !ok || !errors.Is(err, command.ErrNoPointInTime) {
		return err
	}
	// Even without a leader, the result includes the coverage of history.
	b, _ := s.Backup(ctx)
	others := slices.DeleteFunc(b.Coverage, func(i command.Interval) bool { return i.Source == command.SourceBackup })
	return lacking.With("%s. Other sources: %s", lacking.Detail, others.Describe())
}

// historyContinues reports whether this node's history contains the point m, and therefore all
// changes after it.
func (s *Service) historyContinues(m command.PointInTime) bool {
	own, err := s.state.PointOf(m.Revision)
	return err == nil && own.Lineage == m.Lineage
}

// SortChanges sorts a log by key, using temporary files. The whole log is read before the first
// change is emitted. It applies MarkIfEphemeral to each change.
func (s *Service) SortChanges(ctx context.Context, log undo.Log) undo.Past {
	return s.sorted(ctx, func(fn func(*command.Change) error) error { return log(s.marking(fn)) })
}

// MarkIfEphemeral sets the session of a change from history to command.EphemeralSession, if the key was
// to end with that session.
func (s *Service) MarkIfEphemeral(c *command.Change) error { return s.state.MarkIfEphemeral(c) }

// marking returns a filter that applies MarkIfEphemeral.
func (s *Service) marking(fn func(*command.Change) error) func(*command.Change) error {
	return func(c *command.Change) error {
		if err := s.MarkIfEphemeral(c); err != nil {
			return err
		}
		return fn(c)
	}
}

func (s *Service) openBackup(ctx context.Context) (*journal.Reader, error) {
	settings, err := s.settings()
	if err != nil {
		return nil, err
	}
	if settings == nil {
		return nil, s.withOtherSources(ctx, command.ErrNoPointInTime.With("the retained history does not go back that far, and the cluster has no backup"))
	}
	p, err := parseSettings(settings)
	if err != nil {
		return nil, wrapReadError(err)
	}
	r, err := p.open(ctx)
	return r, wrapReadError(err)
}

// wrapReadError converts an error that has no API error code, such as a storage or decryption
// failure, to command.ErrNoPointInTime.
func wrapReadError(err error) error {
	if _, coded := errors.AsType[*command.Error](err); err == nil || coded {
		return err
	}
	return command.ErrNoPointInTime.With("the retained history does not go back that far, and this node cannot read the backup: %v", err)
}

// PastOfSnapshot returns the records under prefix in a snapshot file, sorted by key. The returned
// function completes plan before it emits the first change. Except in a preview, it also pauses the locks of the
// holders in a file from another cluster or a lost timeline by then. It fails
// if the cluster has keys under prefix that the file does not cover.
//
// review is nil for a preview. Otherwise it must accept the effects before anything changes. mode is the cluster's ACL mode.
func (s *Service) PastOfSnapshot(
	ctx context.Context, snapshotFile io.Reader, prefix string,
	mode command.ACLMode, review func(effects command.Plan, ancestor bool) error, plan *command.UndoPlan,
) undo.Past {
	ancestor, apply := false, review != nil
	past := s.sorted(ctx, func(fn func(*command.Change) error) error {
		locks, emit := journal.NewLocks(), snapfile.MarkEphemeral(snapfile.Under(&prefix, fn))
		source := &Source{Settings: SettingValues{}, prefix: prefix}
		observe := source.observer()
		info, err := snapfile.Replay(snapshotFile, func(c *command.Change) error {
			locks.Observe(c)
			return cmp.Or(observe(c), emit(c))
		})
		source.Info = info
		plan.To.Moment = command.PointInTime{Cluster: command.ShortID(info.Cluster), Revision: info.Revision, Time: info.Wall}
		if err != nil {
			return err
		}

		v, err := s.state.View()
		if err != nil {
			return err
		}
		own := v.Cluster().ID
		if info.Cluster == own && prefix == "" && !apply {
			current, _ := settingsOf(v) // a setting that cannot be read counts as deleted
			regained := source.regained(current, s.now())
			plan.Regained = regained[:min(len(regained), maxRegained)]
		}
		v.Close()

		plan.Lost = s.state.HasLost(&info)
		ancestor = !plan.Lost && info.Cluster == own
		if err = s.state.CheckPrefixRestore(&info, prefix); err == nil && apply {
			err = review(s.prefixEffects(ctx, source, mode), ancestor)
		}
		if err != nil || ancestor {
			return err
		}
		return s.pauseFor(ctx, &sourceHolders{locks.InFile(&info, prefix), prefix, info.PauseCause(prefix)}, apply, plan)
	})

	return func(fn func(command.Change) error) error {
		return past(func(c command.Change) error {
			if !ancestor { // No current key continues this record, whatever their revisions suggest.
				c.Record.ModifyRevision = 0
			}
			return fn(c)
		})
	}
}

func (s *Service) sorted(ctx context.Context, replay snapfile.Changes) undo.Past {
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
		return snapfile.SortChanges(tmp, replay, fn)
	}
}
