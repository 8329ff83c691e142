package restore

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// A rebuilt cluster starts without a backup and without journals, but it keeps the prefixes that require
// them. Writes there fail until the journals exist, instead of silently becoming asynchronous.

// addRequiredJournals adds the requirements in a snapshot file's setting. If the cluster has one for
// the same prefix, it keeps its own.
func (p *preservedState) addRequiredJournals(setting []byte) error {
	var saved, all []command.JournalRequirement
	if len(setting) == 0 {
		return nil
	}
	if err := json.Unmarshal(setting, &saved); err != nil {
		return command.ErrSnapshotFile.With("its list of required journals is invalid: %v", err)
	}
	i := slices.IndexFunc(p.records, func(rec command.Record) bool { return rec.Key == schema.RequiredJournalsKey })
	if i < 0 {
		p.add(command.Record{Key: schema.RequiredJournalsKey, Value: setting, CreateRevision: 1})
		return nil
	}
	if err := json.Unmarshal(p.records[i].Value, &all); err != nil {
		return err
	}
	all = append(all, saved...)
	slices.SortStableFunc(all, func(a, b command.JournalRequirement) int { return strings.Compare(a.Prefix, b.Prefix) })
	p.records[i].Value = bytesutil.MustJSON(slices.CompactFunc(all, func(a, b command.JournalRequirement) bool { return a.Prefix == b.Prefix }))
	return nil
}
