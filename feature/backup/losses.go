package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/backupcoverage"
)

// An emptied location shows no trace of the files that it once had. To detect such a loss, the
// cluster keeps a replicated record of each journal's coverage (the intervals that it can restore),
// and compares every acknowledgement from the journal with that record. The record is written only
// when an interval begins or ends, not each time the journal grows.

// Acknowledged updates the replicated record of a journal's coverage if ack shows that the coverage
// has changed. The leader calls it for each acknowledgement.
func (s *Service) Acknowledged(ctx context.Context, name string, ack *command.JournalAck) {
	if err := s.recordCoverage(ctx, name, ack); err != nil && ctx.Err() == nil {
		s.log.Debug("cannot record the coverage of a journal; the next acknowledgement tries again", "journal", name, "error", err)
	}
}

func (s *Service) recordCoverage(ctx context.Context, name string, ack *command.JournalAck) error {
	if len(ack.Coverage) == 0 {
		return nil
	}
	setting, now := command.SettingsOfCoverage+name, withSource(name, ack.Coverage)
	v, err := s.state.View()
	if err != nil {
		return err
	}
	record, revision, err := backupcoverage.ReadCoverageRecord(v, setting)
	removed := command.KnowsJournals(v, []string{name}) != nil
	v.Close()
	if err != nil || removed {
		return err
	}
	if !record.Off && record.Location == ack.Location && now.SameShape(record.Coverage) {
		return nil
	}
	// A writer that is behind, or on another timeline, may not have seen the files that the record lists.
	if own, err := s.state.PointOf(ack.Durable.Revision); err != nil || own.Lineage != ack.Durable.Lineage || own.Revision < revision {
		return nil
	}
	lost := record.Update(ack.Location, now, ack.RetainedFrom, s.now())
	res, err := s.Propose(ctx, record.Put(setting, revision))
	if err == nil && res.OK && len(lost) > 0 {
		s.log.Error("some points in time within the retention period can no longer be restored; the alert stays active until you run holdfast backup acknowledge",
			"lost", lost.Describe(), "location", ack.Location)
	}
	return err
}

// withSource returns a copy of c in which each interval is labeled with the named journal as its
// source.
func withSource(name string, c command.Coverage) (all command.Coverage) {
	for _, i := range c {
		i.Source, i.Name = command.SourceJournal, name
		if name == command.BackupJournal {
			i.Source = command.SourceBackup
		}
		all = append(all, i)
	}
	return all
}

// storedRecord is a coverage record, together with the name and revision of the setting that holds
// it.
type storedRecord struct {
	backupcoverage.CoverageRecord
	setting  string
	revision uint64
}

// source returns the name of the record's journal, or "history".
func (r *storedRecord) source() string {
	if r.setting == command.SettingHistoryCoverage {
		return command.SourceHistory
	}
	return strings.TrimPrefix(r.setting, command.SettingsOfCoverage)
}

// records returns all coverage records in this node's replica.
func (s *Service) records() (all []storedRecord, err error) {
	v, err := s.state.View()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	var invalid error
	err = v.Settings(command.SettingsOfCoverage, "", func(setting command.Setting) bool {
		r := storedRecord{setting: strings.Clone(setting.Name), revision: setting.ModifyRevision}
		invalid = json.Unmarshal(setting.Value, &r.CoverageRecord)
		all = append(all, r)
		return invalid == nil
	})
	return all, errors.Join(err, invalid)
}

// changeRecords calls change with the newest version of each coverage record, and stores the
// records for which change returns true. It retries if a record was modified concurrently. After
// each successful write it calls stored with the record's previous value.
func (s *Service) changeRecords(ctx context.Context, change func(*storedRecord) bool, stored func(was *storedRecord)) error {
	for again := true; again; {
		if err := s.awaitReadable(ctx, readConsistent); err != nil {
			return err
		}
		records, err := s.records()
		if err != nil {
			return err
		}
		again = false
		for _, was := range records {
			r := was
			if !change(&r) {
				continue
			}
			res, err := s.Propose(ctx, r.Put(r.setting, r.revision))
			if err = cmp.Or(err, res.Err); err != nil {
				return err
			}
			again = again || !res.OK
			if res.OK {
				stored(&was)
			}
		}
	}
	return nil
}

// AcknowledgeLosses clears and returns the losses of a journal, of "history", or of all sources if name is empty.
// It also gives up on the backup's unrecorded moves.
func (s *Service) AcknowledgeLosses(ctx context.Context, name string) ([]command.Loss, error) {
	cleared, known := []command.Loss{}, name == "" || name == command.SourceHistory
	err := s.changeRecords(ctx, func(r *storedRecord) bool {
		if name != "" && r.source() != name {
			return false
		}
		had := len(r.Losses)+len(r.Unrecovered)+len(r.Moves) > 0
		r.Losses, r.Unrecovered, r.Moves, known = nil, nil, nil, true
		return had
	}, func(was *storedRecord) { cleared = append(append(cleared, was.Losses...), was.Unrecovered...) })
	if err == nil && !known {
		err = command.ErrUnknownJournal.With("%.80q", name)
	}
	return cleared, err
}

// ForgetCoverage clears the expected coverage of a journal that is being removed, but keeps its
// recorded losses. The record of the cluster's own backup is only marked as off, so that its files
// are still expected if the backup is turned on again at the same location.
func (s *Service) ForgetCoverage(ctx context.Context, name string) error {
	if name == command.BackupJournal {
		if err := s.PrepareMove(ctx, ""); err != nil {
			return err
		}
		if err := s.rememberEncryption(ctx); err != nil {
			return err
		}
	}
	return s.changeRecords(ctx, func(r *storedRecord) bool {
		had := r.setting == command.SettingsOfCoverage+name && r.Location != "" && !r.Off
		r.Off = name == command.BackupJournal
		if !r.Off {
			r.Location, r.Coverage = "", nil
		}
		return had
	}, func(*storedRecord) {})
}

// rememberEncryption records whether the backup is encrypted, before its settings are removed.
func (s *Service) rememberEncryption(ctx context.Context) error {
	for {
		settings, r, err := s.backupRecord(ctx)
		if err != nil || settings == nil || r.WasEncrypted == (len(settings.Recipients) > 0) {
			return err
		}
		r.WasEncrypted = len(settings.Recipients) > 0
		res, err := s.Propose(ctx, r.Put(r.setting, r.revision))
		if err = cmp.Or(err, res.Err); err != nil || res.OK {
			return err
		}
	}
}

// backupRecord returns the backup's newest settings, which are nil while it is off, and its coverage record.
func (s *Service) backupRecord(ctx context.Context) (settings *command.BackupSettings, r storedRecord, err error) {
	if err = s.awaitReadable(ctx, readConsistent); err != nil {
		return nil, r, err
	}
	if settings, err = s.settings(); err != nil {
		return nil, r, err
	}
	v, err := s.state.View()
	if err != nil {
		return nil, r, err
	}
	defer v.Close()
	r.setting = backupCoverage
	r.CoverageRecord, r.revision, err = backupcoverage.ReadCoverageRecord(v, r.setting)
	return settings, r, err
}
