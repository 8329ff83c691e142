package command

import "time"

// Recovered data has no record of the earlier recoveries from the same data. The revision at which a recovery
// continues therefore grows with the clock, faster than the fencing tokens of those recoveries can.

const (
	// JumpUnit divides every jump of revisions within a history. It amounts to about a second of Ticks.
	JumpUnit = 1 << 18
	// tick is the time that counts as one revision. No cluster sustains writes at half that rate.
	tick = 4 * time.Microsecond
)

// tickOrigin is the earliest time from which ticks are counted.
var tickOrigin = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// IsJump reports whether a promotion or an AdvanceRevision can lead from one revision to the other.
func IsJump(from, to uint64) bool { return to >= from+MinJump && (to-from)%JumpUnit == 0 }

// Ticks converts a period to revisions. It counts at most 142 years, so that a wrong clock cannot use them up.
func Ticks(since, now time.Time) uint64 {
	return uint64(min(max(min(now.Sub(since), now.Sub(tickOrigin))/tick, 0), MaxAdvance))
}

// ClockRevision returns the revision that corresponds to a time.
func ClockRevision(now time.Time) uint64 { return Ticks(tickOrigin, now) }

// RecoveryFloor returns the revision that a jump must pass, for a state with these outages that has reached
// revision at the time saved. Earlier jumps may have put the state ahead of ClockRevision. The result then grows
// from each point to which the state may have been rolled back, at half the rate so that the clock catches up.
func (l Outages) RecoveryFloor(revision uint64, saved, now time.Time) uint64 {
	floor := max(ClockRevision(now), revision+Ticks(saved, now)/2)
	for _, o := range l {
		floor = max(floor, o.Revision+Ticks(time.Unix(0, o.From), now)/2)
	}
	return min(floor, MaxAdvance)
}
