package command

import (
	"slices"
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
			if !kept.SameTimeline(&rest) || kept.Last.Revision < rest.First.Revision || kept.First.Revision > rest.Last.Revision {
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
		case next.SameTimeline(&open):
			if next.Last.Revision > open.Last.Revision {
				open.Last, open.Until = next.Last, next.Until
			}
		case !slices.ContainsFunc(before, func(o Interval) bool { return next.SameTimeline(&o) }) && next.First.Revision >= open.First.Revision:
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
		earlierEndDiffers := i < len(c)-1 && c[i].Last.Revision != o[i].Last.Revision
		if !c[i].SameTimeline(&o[i]) || c[i].First.Revision != o[i].First.Revision || c[i].Repaired != o[i].Repaired || earlierEndDiffers {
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

// UnsharedRemedy is the remedy for a backup directory that is another one on some members.
const UnsharedRemedy = "mount the same volume on all members, including the writer"

// SharedAccessRemedy is the remedy for the problem that backupcoverage.DescribeUnshared describes.
const SharedAccessRemedy = UnsharedRemedy + ", and let each write to it; different user IDs need a common group and mode 2770"

// UnrecordedMoveRemedy is the remedy for the problem that backupcoverage.DescribeUnrecordedMove describes.
const UnrecordedMoveRemedy = "make that location writable for the nodes, which keep trying; if it is gone for good, run holdfast backup acknowledge backup"
