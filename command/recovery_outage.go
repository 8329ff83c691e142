package command

import (
	"cmp"
	"slices"
	"time"
)

// Outage is a gap between two terms of leadership, in which the cluster has committed nothing.
//
// If all voters' disks are reverted, the cluster forgets its latest writes, and records their time as an outage.
// A replica whose last write falls within an outage therefore holds lost history. This check still works after
// the replica's revision has been compacted, when lineages can no longer be compared.
type Outage struct {
	// Revision is the last revision before the gap.
	Revision uint64 `json:"revision"`
	// From and Until are the wall times of the entries on either side, in Unix nanoseconds. No later entry
	// has a time before Until.
	From  int64 `json:"from"`
	Until int64 `json:"until"`
}

// Outages lists the latest and the longest outages, oldest first. Its methods do not modify it, so states
// can share it. Older versions do not keep the list, so no command may depend on it.
type Outages []Outage

const (
	maxOutages = 64
	// minOutage is less than any disk revert takes, and more than most failovers do.
	minOutage = time.Second
)

// With returns the list with another outage, unless that is too short to hide a disk revert.
func (l Outages) With(o Outage) Outages {
	if o.Revision == 0 || o.Until-o.From < int64(minOutage) {
		return l
	}
	if len(l) < maxOutages {
		return slices.Concat(l, Outages{o})
	}
	// Drop the shortest of the older half, so that a series of failovers does not displace a disk revert.
	i := slices.Index(l, slices.MinFunc(l[:maxOutages/2], func(a, b Outage) int { return cmp.Compare(a.Until-a.From, b.Until-b.From) }))
	return slices.Concat(l[:i], l[i+1:], Outages{o})
}

// EndedBy returns the list for a state whose next entry has the given time. That changes the list only
// if the leader's clock has gone back.
func (l Outages) EndedBy(wall int64) Outages {
	for len(l) > 0 && l[len(l)-1].Until > wall {
		last := l[len(l)-1]
		last.Until = wall
		l = l[:len(l)-1].With(last)
	}
	return l
}

// LostAfter checks a replica by its revision and the wall time of its last entry. If that entry was
// made during an outage, it returns the last revision that the replica shares with the cluster.
// Otherwise it returns 0.
func (l Outages) LostAfter(revision uint64, wall int64) uint64 {
	for _, o := range l {
		if o.Revision < revision && o.From < wall && wall < o.Until {
			return o.Revision
		}
	}
	return 0
}
