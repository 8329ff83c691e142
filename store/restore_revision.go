package store

import "time"

const (
	// rebuildTick is the time that counts as one revision. No cluster sustains writes at that rate.
	rebuildTick = 4 * time.Microsecond
	// maxRebuildTicks keeps a wrong clock from using up the revisions. It amounts to 142 years.
	maxRebuildTicks = maxJumpTarget / 4
)

// rebuildOrigin is the time from which ticks are counted.
var rebuildOrigin = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// rebuiltRevision returns the revision after which a rebuilt cluster continues, given the highest revision
// of its source and the time at which that was saved. A source has no record of the clusters that were rebuilt
// from it before, so the result grows with the clock, faster than their fencing tokens can.
func rebuiltRevision(reached uint64, saved, now time.Time) uint64 {
	ticks := func(since time.Time) uint64 { return uint64(min(max(now.Sub(since)/rebuildTick, 0), maxRebuildTicks)) }
	clock := ticks(rebuildOrigin)
	// The second term matters if earlier jumps have put the source ahead of the clock.
	return max(clock, reached+min(ticks(saved), clock)) + epochGap
}
