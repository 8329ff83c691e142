package command

import (
	"encoding/binary"
	"fmt"
	"time"
)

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

// MinJump is the least by which revisions jump in a recovery.
const MinJump = 1 << 30

// MaxAdvance is the highest AdvanceRevision.After. It leaves room for millions of further jumps below
// 2^53, above which JSON numbers are not exact.
const MaxAdvance = 1 << 50

// AdvanceRevision makes revisions jump far above both the current revision and After, so that the fencing
// tokens of a lost history are not issued again. It keeps keys, sessions and history. It also starts a
// LockPause, because holders from the lost history may still be running.
type AdvanceRevision struct{ After uint64 }

// Kind implements Command.
func (*AdvanceRevision) Kind() Kind { return KindAdvanceRevision }

func (c *AdvanceRevision) append(b []byte) []byte { return binary.AppendUvarint(b, c.After) }

// FencingRemedy says how the former target of a mirror continues above the given revision of its source.
func FencingRemedy(revision uint64) string {
	return fmt.Sprintf("if clients lock these keys, stop them at the source and run holdfast operator advance-revision --after-rev %d at the target", revision)
}
