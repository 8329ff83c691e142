package homeclock

import (
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/units"
)

// Problem describes what is wrong or suspicious about the host's or the home site's clock, or returns "". The text does not change
// as time passes. c may be nil.
func (c *Clock) Problem() string {
	if c == nil {
		return ""
	}
	s, host := c.read()
	correction := s.latest(host).Sub(host)
	if s.disputes(s.claimed, host) {
		return fmt.Sprintf("a clock at the home site has jumped about %s ahead, so tokens do not expire by it at this node: "+
			"set the voters' clocks, or, if they are right, this host's", roughly(s.claimed.Sub(s.earliest)))
	}
	if correction.Abs() < minReported {
		if s.claimDiffers(host) {
			return fmt.Sprintf("a voter's clock differs by about %s from the host's, by which tokens expire until a leader confirms the time: "+
				"set the clock that is wrong", roughly(s.claimed.Sub(s.now(host)).Abs()))
		}
		return s.suspicion(s.latest(host))
	}
	if !s.corrected && s.latest(host).Equal(s.recorded) && s.now(host).Equal(host) { // the record may be wrong instead
		return fmt.Sprintf("the host's clock is about %s behind the time that it showed before a restart, by which tokens still expire: "+
			"set the clock, or, if it is right, confirm it by setting it back 10 seconds while the node runs", roughly(correction))
	}
	direction, reference, risk := "behind", "the last time that this node knew",
		", and may accept tokens that expired while it was off or could not write to its disk"
	if correction < 0 {
		direction = "ahead of"
	}
	if s.checked(host) {
		reference, risk = "the home site's", ""
	}
	return fmt.Sprintf("the host's clock is about %s %s %s, so the node does not use it%s: set the clock, and run NTP",
		roughly(correction.Abs()), direction, reference, risk)
}

// suspicion describes an unconfirmed jump of a host's clock that the node follows, or returns "".
func (s *state) suspicion(now time.Time) string {
	s.assume(now)
	// A home site that runs an earlier version could never confirm the jump.
	if jump := s.doubted + maxSetback; jump >= minSuspicious && (s.compared || !s.asked) {
		return fmt.Sprintf("the host's clock has jumped about %s ahead since the home site last confirmed the time: "+
			"unless the node was off for that long, tokens and certificates expire too early, so set the clock", roughly(jump))
	}
	if jump := now.Sub(s.earliest); s.compared && jump >= minReported {
		return fmt.Sprintf("the host's clock has jumped about %s ahead while the node was running: "+
			"unless the host was paused for that long, tokens and certificates expire too early, so set the clock", roughly(jump))
	}
	if !s.compared && s.lead <= -minReported && s.lead > -maxLeap {
		return fmt.Sprintf("the host's clock was about %s behind the home site's before a restart: "+
			"unless it has been set since, the node accepts tokens that have expired, so check the clock", roughly(-s.lead))
	}
	if setback := s.recorded.Sub(now); setback >= minReported {
		return fmt.Sprintf("the host's clock has gone back about %s, which the home site has not confirmed: "+
			"unless that was a correction, the node accepts tokens that have expired, so check the clock", roughly(setback))
	}
	return ""
}

// roughly formats a duration of at least a minute in one unit.
func roughly(d time.Duration) string {
	unit, name := time.Minute, "minute"
	switch {
	case d >= 2*year:
		unit, name = year, "year"
	case d >= 2*day:
		unit, name = day, "day"
	case d >= 2*time.Hour:
		unit, name = time.Hour, "hour"
	}
	return units.Plural(int(d.Round(unit)/unit), name)
}
