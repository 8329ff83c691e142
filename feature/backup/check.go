package backup

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

const day = 24 * time.Hour

// checkNightly tests the backup with trial restores until ctx is done, and stores each result in
// *last. The first check runs immediately, unless the leader knows of an earlier check that
// succeeded. Later checks run once a day, or with exponential backoff after a failure.
func (s *Service) checkNightly(ctx context.Context, p *backupConfig, w *journal.Writer, last *atomic.Pointer[command.BackupCheck]) {
	if b, err := s.Backup(ctx); err == nil && b.Check != nil && b.Check.Problem == "" {
		last.Store(b.Check)
	}
	night := func(t time.Time) time.Time { return t.Add(-p.checkAt).Truncate(day) }
	backoff := retry.Backoff{Min: 2 * time.Minute, Max: day / 4}
	for retry.Sleep(ctx, time.Second) {
		if c := last.Load(); c != nil && c.Problem == "" && night(c.Time).Equal(night(s.now())) {
			continue
		}
		ack, _ := w.Status()
		if !s.historyContinues(ack.Durable) || ack.Durable.Revision < s.state.LastJump() {
			continue // the writer has not caught up yet
		}
		began, c := time.Now(), &command.BackupCheck{Time: s.now().UTC()}
		err := s.check(ctx, p, w, ack.Durable.Revision, c)
		if ctx.Err() != nil || errors.Is(err, command.ErrCompacted) {
			continue
		}
		c.Seconds = time.Since(began).Seconds()
		if err == nil {
			s.log.Info("backup check passed", "revision", c.Revision, "keys", c.Keys, "restored", c.Restored)
			last.Store(c)
			backoff.Reset()
			continue
		}
		s.log.Error("backup check failed", "error", err)
		c.Problem = err.Error()
		last.Store(c)
		backoff.Wait(ctx)
	}
}

// check runs a trial restore of the given revision and records the result in c. It then verifies
// all files, because every point in time must be restorable, not only the newest.
func (s *Service) check(ctx context.Context, p *backupConfig, w *journal.Writer, revision uint64, c *command.BackupCheck) error {
	r, err := p.open(ctx)
	if err != nil {
		return err
	}
	defer r.Close()
	c.Revision = revision
	if since := r.EncryptedSince(c.Time); len(p.Recipients) > 0 && !since.IsZero() {
		c.UnencryptedUntil = since.Add(p.Keep)
	}
	c.Keys, err = s.trialRestore(ctx, r, revision)
	c.Restored = err == nil
	if errors.Is(err, journal.ErrNoKey) && p.IdentityFile == "" {
		err = r.VerifyNewest(ctx)
	}
	c.LacksKey = errors.Is(err, journal.ErrWrongKey)
	if errors.Is(err, command.ErrJournal) || len(r.Skipped) > 0 {
		w.NoteReadError(err)
		w.Rebase()
	} else if err != nil {
		return err
	}
	sealed, faults := verify(ctx, r, w)
	c.LacksKey = sealed && p.IdentityFile != ""
	// The trial restore may have read only files from before the recipients changed.
	return cmp.Or(err, faults, p.CheckIdentity())
}

// verify reads all files of the backup, and reports the corrupt ones to the writer. sealed is as in journal.VerifyResult.
func verify(ctx context.Context, r *journal.Reader, w *journal.Writer) (sealed bool, err error) {
	v, err := r.Verify(ctx)
	if err != nil {
		return false, err
	}
	w.SetCorrupt(v.Damaged)
	return v.Sealed, (&journal.Catalog{Faults: v.Faults}).Err()
}

func (s *Service) trialRestore(ctx context.Context, r *journal.Reader, revision uint64) (keys uint64, err error) {
	end, err := r.Newest()
	if err != nil {
		return 0, err
	}
	point, err := r.Find(ctx, command.Selector{Revision: revision, Timeline: end.Span.Timeline.Number})
	if err != nil {
		return 0, err
	}
	tmp, err := s.state.Scratch()
	if err != nil {
		return 0, err
	}
	snapshotFile, err := tmp.Create()
	if err != nil {
		return 0, err
	}
	defer snapshotFile.Close()
	return s.state.TrialRestore(ctx, point.Moment, func() (io.Reader, error) {
		_, err := r.WriteSnapshot(ctx, snapshotFile, point, nil, nil, tmp)
		return snapshotFile.Reader(), err
	})
}
