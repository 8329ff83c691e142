package backup

import (
	"context"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
)

// scrape holds the values of the metrics. It is empty except on the leader.
type scrape struct {
	journals []command.Journal
	backup   command.Backup
}

func (s *Service) scrape(leading bool) *scrape {
	now := &scrape{}
	if leading {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		now.journals, _ = s.Journals(ctx)
		now.backup, _ = s.Backup(ctx)
	}
	return now
}

// ofJournals returns a gauge that the leader exports for each journal. Negative values are omitted.
func ofJournals(name, help string, value func(*command.Journal) float64) http.MetricOf[*scrape] {
	return http.LabeledGauge(name, help, []string{"journal"}, func(s *scrape, put func(float64, ...string)) {
		for i := range s.journals {
			if v := value(&s.journals[i]); v >= 0 {
				put(v, s.journals[i].Name)
			}
		}
	})
}

// ofCoverage returns a gauge that the leader exports for the history, the backup and each journal.
func ofCoverage(name, help string, value func(command.Coverage) float64) http.MetricOf[*scrape] {
	return http.LabeledGauge(name, help, []string{"source", "journal"}, func(s *scrape, put func(float64, ...string)) {
		for _, c := range s.backup.Coverage.BySource() {
			put(value(c), c[0].Source, c[0].Name)
		}
	})
}

// ofBackupCheck returns a gauge that the leader exports while a backup is configured. Its value is
// 0 before the first check.
func ofBackupCheck(name, help string, value func(*command.BackupCheck) float64) http.MetricOf[*scrape] {
	return http.OptionalGauge(name, help, func(s *scrape) float64 {
		switch {
		case s.backup.Settings == nil:
			return -1
		case s.backup.Check == nil:
			return 0
		}
		return value(s.backup.Check)
	})
}

// Metrics are the metrics of the feature.
var Metrics = []http.MetricOf[*scrape]{
	ofJournals("journal_level", "1 while the journal is within 10 seconds of the cluster and reports no problem. Leader only.",
		func(j *command.Journal) float64 { return http.OneIf(j.State == command.JournalCaughtUp) }),
	ofJournals("journal_lag_revisions", "Number of revisions that the journal has not yet written to disk. Leader only.",
		func(j *command.Journal) float64 { return float64(j.Lag) }),
	ofJournals("journal_lag_seconds", "Age of the oldest revision that the journal has not yet written to disk. Leader only.",
		func(j *command.Journal) float64 { return j.LagSeconds }),
	ofJournals("journal_silent_seconds", "Time since the journal last reported to the leader. Leader only.",
		func(j *command.Journal) float64 { return j.SilentSeconds }),
	ofJournals("journal_size_bytes", "Total size of the journal's files. Leader only.", func(j *command.Journal) float64 { return float64(j.Bytes) }),
	ofCoverage("coverage_start_timestamp_seconds", "Earliest point in time that the source can restore (Unix time). Leader only.",
		func(c command.Coverage) float64 { return float64(c[0].First.Time.Unix()) }),
	ofCoverage("coverage_end_timestamp_seconds", "Latest point in time that the source is known to be able to restore (Unix time). Leader only.",
		func(c command.Coverage) float64 { return float64(c[len(c)-1].Until.Unix()) }),
	http.OptionalGauge("coverage_losses", "Number of unacknowledged intervals that became unrestorable before their retention expired. Leader only.",
		func(s *scrape) float64 {
			if s.backup.Coverage == nil {
				return -1
			}
			return float64(len(s.backup.Losses))
		}),
	ofBackupCheck("backup_check_timestamp_seconds", "Time of the last backup check (Unix time), or 0 before the first check. Leader only.",
		func(c *command.BackupCheck) float64 { return float64(c.Time.Unix()) }),
	ofBackupCheck("backup_check_failed", "1 if the last backup check found a problem. Leader only.",
		func(c *command.BackupCheck) float64 { return http.OneIf(c.Problem != "") }),
	ofBackupCheck("backup_check_restored",
		"1 if the last backup check restored the backup, and 0 if it could only verify checksums because it had no decryption key. Leader only.",
		func(c *command.BackupCheck) float64 { return http.OneIf(c.Restored) }),
}
