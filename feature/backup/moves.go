package backup

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/internal/backupcoverage"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

const (
	backupCoverage = command.SettingsOfCoverage + command.BackupJournal
	// keptMoves limits backupcoverage.CoverageRecord.Moves.
	keptMoves = 16
	// A node first tries to record a move after moveDelay, in which an active writer stops, and then every moveRetry.
	moveDelay, moveRetry = 1500 * time.Millisecond, 5 * time.Second
	moveTimeout          = time.Minute
)

// PrepareMove must be called before the backup's location is set to next, which is empty if the backup is being
// turned off. From then on, the cluster owes the current location a journal.Departure.
func (s *Service) PrepareMove(ctx context.Context, next string) error {
	for {
		settings, r, err := s.backupRecord(ctx)
		if err != nil || settings == nil || settings.To == next {
			return err
		}
		if from, err := journal.Locate(settings.To); err != nil || from.String() != r.Location {
			return nil // the backup has never worked there
		}
		r.Moves = dueMoves(r.Moves, settings)
		r.Moves = append(r.Moves[max(len(r.Moves)+1-keptMoves, 0):], backupcoverage.BackupMove{From: settings.To, To: next, Revision: s.state.Revision()})
		res, err := s.Propose(ctx, r.Put(r.setting, r.revision))
		if err = cmp.Or(err, res.Err); err != nil || res.OK {
			return err
		}
	}
}

// dueMoves returns the moves from other locations than that of settings, which may be nil.
func dueMoves(moves []backupcoverage.BackupMove, settings *command.BackupSettings) []backupcoverage.BackupMove {
	return slices.DeleteFunc(slices.Clone(moves), func(m backupcoverage.BackupMove) bool { return settings != nil && m.From == settings.To })
}

// unrecordedMoves returns the due moves in this node's replica, or none if it cannot read them.
func (s *Service) unrecordedMoves() []backupcoverage.BackupMove {
	v, err := s.state.View()
	if err != nil {
		return nil
	}
	r, _, err := backupcoverage.ReadCoverageRecord(v, backupCoverage)
	v.Close()
	if err != nil || len(r.Moves) == 0 {
		return nil
	}
	settings, err := s.settings()
	if err != nil {
		return nil
	}
	return dueMoves(r.Moves, settings)
}

// TendLocations runs recordMoves and checkSharing for the member with the given ID, and returns soon after ctx is
// done even if a location hangs.
func (s *Service) TendLocations(ctx context.Context, self string) {
	stop := start(ctx, s.recordMoves, func(ctx context.Context) { s.checkSharing(ctx, self) })
	<-ctx.Done()
	stop()
}

// recordMoves records each move at the location that the backup has left, until ctx is done. Every member
// tries, because the backup may have no writer, or one that cannot reach that location.
func (s *Service) recordMoves(ctx context.Context) {
	for ctx.Err() == nil {
		changed, stop := s.state.Watch(command.Target{Kind: command.TargetSettings})
		moves := s.unrecordedMoves()
		if len(moves) == 0 {
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
		stop()
		if len(moves) == 0 || !retry.Sleep(ctx, moveDelay) {
			continue
		}
		var failed, rejected bool
		for _, m := range moves {
			if err := s.recordMove(ctx, m); err != nil {
				failed, rejected = true, rejected || isRejection(err)
				s.log.Debug("cannot record that the backup has left a location", "location", m.From, "error", err)
			}
		}
		if rejected { // a voter has to remove the move from the record
			retry.Sleep(ctx, rejectionRetry)
		} else if failed {
			retry.Sleep(ctx, moveRetry-moveDelay)
		}
	}
}

func (s *Service) recordMove(ctx context.Context, m backupcoverage.BackupMove) error {
	ctx, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	if err := s.awaitReadable(ctx, readRecent); err != nil || !slices.Contains(s.unrecordedMoves(), m) {
		return err
	}
	reached, err := s.state.PointOf(0)
	if err != nil {
		return err
	}
	if err := journal.RecordDeparture(ctx, m, reached); err != nil {
		return err
	}
	return s.changeRecords(ctx, func(r *storedRecord) bool {
		had := len(r.Moves)
		r.Moves = slices.DeleteFunc(r.Moves, func(o backupcoverage.BackupMove) bool { return o == m })
		return len(r.Moves) < had
	}, func(*storedRecord) { s.log.Info("recorded that the backup has left a location", "location", m.From) })
}
