package storage

import (
	"math"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// A write needs space on a majority of the voters, so the leader considers their reports as well as
// its own disk. It assumes that all voters have the same disk reserve as it does.

// QuorumIsFull reports whether this leader cannot commit without a voter whose disk is full. Accepting more
// data would use up that voter's reserve, and then not even a delete could be committed.
func (dm *DiskMonitor) QuorumIsFull() bool {
	others, self := dm.cluster.Voters()
	full, roomy, leads := 0, self, dm.cluster.Tenure()
	for _, id := range others {
		switch r, ok := dm.reports.Recent(id); {
		case ok && r.Disk == command.DiskFull:
			full++
		case ok && !r.Disk.Down(), !ok && (leads == nil || dm.Cfg.Clock.Monotonic()-leads.Since < core.ReportTTL):
			roomy++ // a new leader has not heard from every voter yet
		}
	}
	return full > 0 && roomy <= (len(others)+self)/2
}

// QuorumFree returns the number of bytes that are free both on this leader's disk d and on a
// majority of the voters.
func (dm *DiskMonitor) QuorumFree(d nodestatus.Disk) uint64 {
	others, self := dm.cluster.Voters()
	needed := (len(others)+self)/2 + 1 - self
	if needed <= 0 || needed > len(others) {
		return d.Free
	}
	var free []uint64
	for _, id := range others {
		if r, ok := dm.reports.Recent(id); ok && (r.FreeMiB > 0 || r.Disk == command.DiskFull) {
			free = append(free, r.FreeMiB<<20)
		} else {
			free = append(free, math.MaxUint64)
		}
	}
	slices.Sort(free)
	return min(d.Free, free[len(free)-needed])
}

// IsLow reports whether a disk has less than twice its reserve free.
func IsLow(d nodestatus.Disk) bool { return d.State == command.DiskFull || d.Free < 2*d.Reserve }

// IsOutOfSpace reports whether a member has so little space that it appends nothing to its log.
func IsOutOfSpace(r core.Report, reserve uint64) bool {
	return r.Disk == command.DiskFull && r.FreeMiB<<20 < reserve/8
}

// TransferRescues reports whether a member is out of space, but has enough left for a full state
// transfer without history. Such a transfer replaces the member's state file and log, and so frees
// their space.
func (dm *DiskMonitor) TransferRescues(r core.Report) bool {
	return IsOutOfSpace(r, dm.Disk().Reserve) && r.Revision < dm.state.Revision() && 2*dm.state.DataBytes() < r.FreeMiB<<20
}

// UsableFree returns the bytes that are free on this node's disk and, if it leads, on a majority of
// the voters.
func (dm *DiskMonitor) UsableFree() uint64 { return min(dm.Disk().Free, dm.lastQuorumFree.Load()) }
