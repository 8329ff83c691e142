package backup

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Journals returns the status of all journals, as known to the leader.
func (s *Service) Journals(ctx context.Context) ([]command.Journal, error) {
	all, err := s.Node.Journals(ctx)
	if err != nil {
		return nil, err
	}
	records, err := s.records()
	for i := range all {
		j := &all[i]
		j.Outdated = s.isOutdated(j)
		j.Coverage = withSource(j.Name, j.Coverage)
		if last := len(j.Coverage) - 1; last >= 0 && j.Lag == 0 && j.Coverage[last].Last.Revision == j.Durable.Revision {
			j.Coverage[last].Until = s.now().UTC() // the last revision is still the current state
		}
		// If a journal has not reported to this leader yet, use its replicated coverage record.
		if k := slices.IndexFunc(records, func(r storedRecord) bool { return r.source() == j.Name }); k >= 0 && j.Location == "" {
			j.Coverage = records[k].Coverage
		}
	}
	return all, err
}

// isOutdated reports whether the writer of j is older than the last release.
func (s *Service) isOutdated(j *command.Journal) bool {
	return j.Location != "" && j.Name != command.BackupJournal && j.Level < command.MinProtocol
}

// Backup returns the status of the backup as last reported to the leader, and the intervals that
// can be restored from history, the backup and other journals.
func (s *Service) Backup(ctx context.Context) (b command.Backup, err error) {
	if b.Settings, b.ModifyIndex, err = s.settingsWithRevision(); err != nil {
		return b, err
	}
	if b.Required, b.RequiredIndex, err = s.requirements(); err != nil {
		return b, err
	}
	records, err := s.records()
	if err != nil {
		return b, err
	}
	for _, r := range records {
		b.Losses = append(b.Losses, r.Losses...)
		b.Unrecovered = append(b.Unrecovered, r.Unrecovered...)
		for _, m := range s.state.Members() {
			if slices.Contains(r.Unshared, m.ID) && b.Settings != nil && r.Location == strings.TrimPrefix(b.Settings.To, "file://") {
				b.Unshared = append(b.Unshared, m.Name)
			}
		}
		for _, m := range dueMoves(r.Moves, b.Settings) {
			b.UnrecordedMoves = append(b.UnrecordedMoves, m.From)
		}
	}
	if b.Coverage, err = s.historyCoverage(); err != nil || (b.Settings == nil && len(records) == 0) {
		return b, err
	}
	journals, err := s.Journals(ctx)
	for i, j := range journals {
		if j.Name != command.BackupJournal {
			b.Coverage = append(b.Coverage, j.Coverage...)
		} else if b.Settings != nil && j.Location == strings.TrimPrefix(b.Settings.To, "file://") {
			b.Journal, b.Coverage = &journals[i], append(b.Coverage, j.Coverage...)
		}
	}
	if err != nil || b.Settings == nil {
		return b, err
	}
	return b, s.addWriter(ctx, &b)
}

// addWriter fills in the node that writes the backup and the result of its last check.
func (s *Service) addWriter(ctx context.Context, b *command.Backup) error {
	leases, err := s.TaskLeases(ctx)
	i := slices.IndexFunc(leases, func(d command.TaskLease) bool { return d.Name == leaseName })
	if i < 0 {
		return err
	}
	if leases[i].Held {
		b.Node, b.Site = leases[i].Node, leases[i].Site
	}
	var r leaseReport
	if json.Unmarshal(leases[i].Report, &r) != nil || r.Settings == nil || !sameSettings(*r.Settings, *b.Settings) {
		return nil
	}
	if r.Settings.Updated.Equal(b.Settings.Updated) {
		b.Check = r.Check
	}
	return nil
}

// historyCoverage returns the interval that this node's history can restore.
func (s *Service) historyCoverage() (command.Coverage, error) {
	first, err := s.state.FirstPoint()
	if err != nil {
		return nil, err
	}
	last, err := s.state.PointOf(0)
	return command.Coverage{{Source: command.SourceHistory, First: first.Brief(), Last: last.Brief(), Until: s.now().UTC()}}, err
}

// checkTimelines returns an error if a lookup by time is ambiguous. at is the requested time, and
// found is the point that this node's history has for it. The lookup is ambiguous if the time also
// falls within an earlier timeline that the backup or a journal still holds. Those timelines come
// from the coverage records, and from abandoned.
func (s *Service) checkTimelines(at time.Time, found command.Found, abandoned command.Coverage) error {
	coverage, err := s.historyCoverage()
	if err != nil {
		return err
	}
	if found.Until.Equal(at) { // found is still the current state
		found.Until = coverage[0].Until
	}
	records, err := s.records()
	if err != nil {
		return err
	}
	for _, r := range records {
		coverage = append(coverage, r.Coverage[:max(len(r.Coverage)-1, 0)]...) // skip the last interval, the current timeline
	}
	for _, i := range abandoned {
		if !slices.ContainsFunc(coverage, func(o command.Interval) bool {
			return o.Source == i.Source && o.Timeline == i.Timeline && o.Last.Revision == i.Last.Revision
		}) {
			coverage = append(coverage, i)
		}
	}
	// Clear each interval's Until, so that Find can get a match only from foundInHistory. The
	// intervals of earlier timelines then serve only to make Find report that the time is
	// ambiguous.
	for i := range coverage {
		coverage[i].Until = time.Time{}
	}
	_, _, err = coverage.Find(command.Selector{Time: at}, foundInHistory(found))
	return err
}

// foundInHistory is a command.Searcher that returns an existing search result for interval 0, which
// is history, and finds nothing in any other interval.
type foundInHistory command.Found

func (f foundInHistory) MomentAt(int, uint64) (command.PointInTime, error) { return f.Moment, nil }

func (f foundInHistory) Crossings(interval int, _ time.Time) ([]command.Crossing, error) {
	if interval > 0 {
		return nil, nil
	}
	return []command.Crossing{{Moment: f.Moment, Until: f.Until}}, nil
}
