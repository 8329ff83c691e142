package homeclock

import "time"

// A claim is a time from the home site that may be wrong: that of a single voter, or that of a leader
// whose clock has jumped ahead. The node needs it to accept the certificates of the voters, so Now returns it.
// It expires no token and is never stored, and it lapses unless the home site repeats it.

const (
	// claimLifetime is how long a claim applies. It is well above wrongPeriod plus askTimeout.
	claimLifetime = 3 * time.Minute
	// driftRatio bounds the drift of the host's clocks: they lose at most one part in driftRatio.
	driftRatio = 1000
)

// Claim makes Now follow a reading from a voter for a few minutes, and reports whether it has done so.
// Like Set, it ignores a reading that is long before an earlier one.
func (c *Clock) Claim(r Reading) (accepted bool) {
	c.update(func(s *state, host time.Time) {
		home := r.at(s.steady)
		if accepted = !s.isSetback(home, host); accepted {
			s.claimed, s.claimedAt = home, s.steady
		}
	})
	return accepted
}

// disputes reports whether home is well ahead of the time that this process has counted since the leader's last
// confirmation, and the host's clock supports the count.
func (s *state) disputes(home, host time.Time) bool {
	jump := home.Sub(s.earliest)
	return s.compared && jump > minReported+(s.steady-s.comparedAt)/driftRatio && host.Sub(s.earliest).Abs() < min(jump/2, maxDrift)
}

// claimDiffers reports whether there is a claim that differs from the node's own time by enough to be reported.
func (s *state) claimDiffers(host time.Time) bool {
	return !s.claimed.IsZero() && s.claimed.Sub(s.now(host)).Abs() >= minReported
}
