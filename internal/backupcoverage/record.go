// Package backupcoverage records which points in time a backup or a journal can restore, and which it has
// lost.
package backupcoverage

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// CoverageRecord is the last known coverage of a source. The cluster stores it in order to detect
// losses.
type CoverageRecord struct {
	Location string           `json:",omitempty"`
	Coverage command.Coverage `json:",omitempty"`
	// Off is true while the backup is turned off. Changes made during that time do not count as
	// lost.
	Off bool `json:",omitempty"`
	// WasEncrypted is true if the backup had recipients when it was last turned off, or before a rebuild.
	WasEncrypted bool `json:",omitempty"`
	// Losses stay until an operator acknowledges them.
	Losses []command.Loss `json:",omitempty"`
	// Unrecovered lists the writes that the source has and the cluster has lost, until they are acknowledged.
	Unrecovered []command.Loss `json:",omitempty"`
	// Moves lists the moves of the backup that its earlier locations do not record yet. A move is added before
	// the settings change, so one that begins at the current location has not happened.
	Moves []BackupMove `json:",omitempty"`
	// Unshared lists the IDs of the members on whose hosts Location is another directory than on the writer's.
	Unshared []string `json:",omitempty"`
}

// DescribeUnshared explains Backup.Unshared.
func DescribeUnshared(nodes []string) string {
	return "the backup's path leads to other storage on " + strings.Join(nodes, ", ") +
		" than on its writer, or access to it is denied, so the backup cannot continue there"
}

// BackupMove says that the backup has left the location From after Revision. To is empty if it was turned off.
type BackupMove struct {
	From     string
	To       string `json:",omitempty"`
	Revision uint64
}

// DescribeUnrecordedMove explains an entry of Backup.UnrecordedMoves.
func DescribeUnrecordedMove(location string) string {
	return location + " does not record yet that the backup has left it, so a disk revert, a site promotion or a rebuild would take it for complete"
}

// ReadCoverageRecord returns the record in a setting and the revision of its last change. It
// returns zero values if the setting does not exist.
func ReadCoverageRecord(v command.View, setting string) (r CoverageRecord, revision uint64, err error) {
	return command.ReadJSONSetting[CoverageRecord](v, setting)
}

// Put returns a command that stores the record if the setting is still at the given revision.
func (r *CoverageRecord) Put(setting string, revision uint64) *command.SettingPut {
	value, _ := json.Marshal(r) // it has only plain fields
	return &command.SettingPut{Name: setting, Value: value, CAS: true, Index: revision}
}

// Update replaces the record's coverage with c, which its source has just reported, and returns the
// ranges that were newly lost. A gap that an operator has accepted by repairing the journal counts
// as acknowledged.
func (r *CoverageRecord) Update(location string, c command.Coverage, retainedFrom, now time.Time) (lost command.Coverage) {
	if r.Location == location {
		lost = c.Lost(r.Coverage, retainedFrom)
	} else {
		r.Unshared = nil
	}
	if last := len(r.Coverage) - 1; r.Off && last >= 0 {
		lost = slices.DeleteFunc(lost, func(gap command.Interval) bool { return gap.First.Revision > r.Coverage[last].Last.Revision })
	}
	for i := range c {
		next := &c[i]
		if !next.Repaired || slices.ContainsFunc(r.Coverage, func(o command.Interval) bool {
			return o.Repaired && o.SameTimeline(next) && o.First.Revision == next.First.Revision
		}) {
			continue
		}
		accepted := func(gap command.Interval) bool {
			return gap.Last.Revision < next.First.Revision && (i == 0 || gap.First.Revision > c[i-1].Last.Revision)
		}
		lost, r.Losses = slices.DeleteFunc(lost, accepted), slices.DeleteFunc(r.Losses, func(l command.Loss) bool { return accepted(l.Interval) })
	}
	r.AddLosses(lost, now)
	r.Location, r.Coverage, r.Off = location, c, false
	return lost
}

// maxLosses is the maximum number of losses in a CoverageRecord.
const maxLosses = 32

// AddUnrecovered records writes that the cluster has lost, and reports whether the record has changed.
func (r *CoverageRecord) AddUnrecovered(lost command.Loss) bool {
	if len(r.Unrecovered) >= maxLosses || slices.ContainsFunc(r.Unrecovered, func(l command.Loss) bool {
		return l.Last.Revision == lost.Last.Revision && l.Last.Time.Equal(lost.Last.Time)
	}) {
		return false
	}
	r.Unrecovered = append(r.Unrecovered, lost)
	return true
}

// AddLosses records lost intervals. An interval is merged into the last loss if it directly follows
// that loss, or if the record is full.
func (r *CoverageRecord) AddLosses(lost command.Coverage, now time.Time) {
	for _, gap := range lost {
		n := len(r.Losses)
		if n == 0 || (n < maxLosses && !(r.Losses[n-1].SameTimeline(&gap) && r.Losses[n-1].Last.Revision+1 == gap.First.Revision)) {
			r.Losses = append(r.Losses, command.Loss{Interval: gap, Noticed: now.UTC()})
			continue
		}
		last := &r.Losses[n-1]
		if gap.First.Revision < last.First.Revision {
			last.First = gap.First
		}
		if gap.Last.Revision > last.Last.Revision {
			last.Last, last.Until = gap.Last, gap.Until
		}
	}
}
