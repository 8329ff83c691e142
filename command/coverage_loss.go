package command

import (
	"encoding/json"
	"slices"
	"strings"
	"time"
)

// Lost compares c with an earlier coverage of the same source, and returns the ranges that could be
// restored then but are missing from c. c must not be empty. Ranges that ended before the time
// retainedFrom have expired normally and do not count.
//
// The last interval of the earlier coverage was still growing, and is expected to extend up to the
// next interval in c. So changes that were dropped from history before a journal had copied them
// count as lost too.
func (c Coverage) Lost(before Coverage, retainedFrom time.Time) (lost Coverage) {
	for i, rest := range before {
		if i == len(before)-1 {
			rest = c.extend(before)
		}
		for k := range c {
			kept := &c[k]
			if !kept.sameTimeline(&rest) || kept.Last.Revision < rest.First.Revision || kept.First.Revision > rest.Last.Revision {
				continue
			}
			if kept.First.Revision > rest.First.Revision {
				gap := rest
				gap.Last, gap.Until = PointInTime{Revision: kept.First.Revision - 1, Time: kept.First.Time}, kept.First.Time
				lost = append(lost, gap)
			}
			rest.First = PointInTime{Epoch: rest.First.Epoch, Revision: kept.Last.Revision + 1, Time: kept.Last.Time}
		}
		if rest.First.Revision <= rest.Last.Revision {
			lost = append(lost, rest)
		}
	}
	return slices.DeleteFunc(lost, func(gap Interval) bool { return gap.Until.Before(retainedFrom) })
}

// extend returns the last interval of an earlier coverage, which was still growing at the time. It
// moves the end of that interval forward to the last revision that its timeline must have reached,
// judging by the newer coverage c.
func (c Coverage) extend(before Coverage) Interval {
	open := before[len(before)-1]
	for i := range c {
		switch next := &c[i]; {
		case next.sameTimeline(&open):
			if next.Last.Revision > open.Last.Revision {
				open.Last, open.Until = next.Last, next.Until
			}
		case !slices.ContainsFunc(before, func(o Interval) bool { return next.sameTimeline(&o) }) && next.First.Revision >= open.First.Revision:
			if next.Follows > open.Last.Revision {
				open.Last, open.Until = PointInTime{Revision: next.Follows, Time: next.First.Time}, next.First.Time
			}
			return open
		}
	}
	return open
}

// SameShape reports whether two coverages differ at most in how far their last interval has grown.
func (c Coverage) SameShape(o Coverage) bool {
	for i := range min(len(c), len(o)) {
		if !c[i].sameTimeline(&o[i]) || c[i].First.Revision != o[i].First.Revision || c[i].Repaired != o[i].Repaired ||
			i < len(c)-1 && c[i].Last.Revision != o[i].Last.Revision {
			return false
		}
	}
	return len(c) == len(o)
}

// Loss is an interval that can no longer be restored from its source, although its retention period
// had not ended. In a list of unrecovered writes, it is an interval that only its source still has.
type Loss struct {
	Interval
	// Noticed is when the cluster detected the loss.
	Noticed time.Time
	// Location is set for unrecovered writes that are not at the source's current location.
	Location string `json:",omitempty"`
}

// SettingsOfCoverage is the name prefix of the settings that hold a CoverageRecord. There is one
// setting for each journal, under the journal's name, and one for history. The prefix is not under
// SettingsOfBackups, because released versions would mistake a record there for a second backup. A
// restore does not change these settings.
const (
	SettingsOfCoverage     = "coverage/"
	SettingHistoryCoverage = SettingsOfCoverage + ".history" // no journal's name begins with a dot
)

// CoverageRecord is the last known coverage of a source. The cluster stores it in order to detect
// losses.
type CoverageRecord struct {
	Location string   `json:",omitempty"`
	Coverage Coverage `json:",omitempty"`
	// Off is true while the backup is turned off. Changes made during that time do not count as
	// lost.
	Off bool `json:",omitempty"`
	// WasEncrypted is true if the backup had recipients when it was last turned off, or before a rebuild.
	WasEncrypted bool `json:",omitempty"`
	// Losses stay until an operator acknowledges them.
	Losses []Loss `json:",omitempty"`
	// Unrecovered lists the writes that the source has and the cluster has lost, until they are acknowledged.
	Unrecovered []Loss `json:",omitempty"`
	// Moves lists the moves of the backup that its earlier locations do not record yet. A move is added before
	// the settings change, so one that begins at the current location has not happened.
	Moves []BackupMove `json:",omitempty"`
	// Unshared lists the IDs of the members on whose hosts Location is another directory than on the writer's.
	Unshared []string `json:",omitempty"`
}

// DescribeUnshared explains Backup.Unshared.
func DescribeUnshared(nodes []string) string {
	return "the backup's path leads to other storage on " + strings.Join(nodes, ", ") + " than on its writer, as when a volume is not mounted, so the backup cannot continue there"
}

// UnsharedRemedy is the remedy for the problem that DescribeUnshared describes.
const UnsharedRemedy = "mount the same volume on all members, including the writer"

// BackupMove says that the backup has left the location From after Revision. To is empty if it was turned off.
type BackupMove struct {
	From     string
	To       string `json:",omitempty"`
	Revision uint64
}

// DescribeUnrecordedMove explains an entry of Backup.UnrecordedMoves.
func DescribeUnrecordedMove(location string) string {
	return location + " does not record yet that the backup has left it, so a rollback, a site promotion or a rebuild would take it for complete"
}

// UnrecordedMoveRemedy is the remedy for the problem that DescribeUnrecordedMove describes.
const UnrecordedMoveRemedy = "make that location writable for the nodes, which keep trying; if it is gone for good, run holdfast backup acknowledge backup"

// ReadCoverageRecord returns the record in a setting and the revision of its last change. It
// returns zero values if the setting does not exist.
func ReadCoverageRecord(v View, setting string) (r CoverageRecord, revision uint64, err error) {
	return readJSON[CoverageRecord](v, setting)
}

// Put returns a command that stores the record if the setting is still at the given revision.
func (r *CoverageRecord) Put(setting string, revision uint64) *SettingPut {
	value, _ := json.Marshal(r) // it has only plain fields
	return &SettingPut{Name: setting, Value: value, CAS: true, Index: revision}
}

// Update replaces the record's coverage with c, which its source has just reported, and returns the
// ranges that were newly lost. A gap that an operator has accepted by repairing the journal counts
// as acknowledged.
func (r *CoverageRecord) Update(location string, c Coverage, retainedFrom, now time.Time) (lost Coverage) {
	if r.Location == location {
		lost = c.Lost(r.Coverage, retainedFrom)
	} else {
		r.Unshared = nil
	}
	if last := len(r.Coverage) - 1; r.Off && last >= 0 {
		lost = slices.DeleteFunc(lost, func(gap Interval) bool { return gap.First.Revision > r.Coverage[last].Last.Revision })
	}
	for i := range c {
		next := &c[i]
		if !next.Repaired || slices.ContainsFunc(r.Coverage, func(o Interval) bool {
			return o.Repaired && o.sameTimeline(next) && o.First.Revision == next.First.Revision
		}) {
			continue
		}
		accepted := func(gap Interval) bool {
			return gap.Last.Revision < next.First.Revision && (i == 0 || gap.First.Revision > c[i-1].Last.Revision)
		}
		lost, r.Losses = slices.DeleteFunc(lost, accepted), slices.DeleteFunc(r.Losses, func(l Loss) bool { return accepted(l.Interval) })
	}
	r.AddLosses(lost, now)
	r.Location, r.Coverage, r.Off = location, c, false
	return lost
}

// maxLosses is the maximum number of losses in a CoverageRecord.
const maxLosses = 32

// AddUnrecovered records writes that the cluster has lost, and reports whether the record has changed.
func (r *CoverageRecord) AddUnrecovered(lost Loss) bool {
	if len(r.Unrecovered) >= maxLosses || slices.ContainsFunc(r.Unrecovered, func(l Loss) bool {
		return l.Last.Revision == lost.Last.Revision && l.Last.Time.Equal(lost.Last.Time)
	}) {
		return false
	}
	r.Unrecovered = append(r.Unrecovered, lost)
	return true
}

// AddLosses records lost intervals. An interval is merged into the last loss if it directly follows
// that loss, or if the record is full.
func (r *CoverageRecord) AddLosses(lost Coverage, now time.Time) {
	for _, gap := range lost {
		n := len(r.Losses)
		if n == 0 || n < maxLosses && !(r.Losses[n-1].sameTimeline(&gap) && r.Losses[n-1].Last.Revision+1 == gap.First.Revision) {
			r.Losses = append(r.Losses, Loss{Interval: gap, Noticed: now.UTC()})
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
