// Package homeclock tells a learner or an edge what time it is at the home site.
//
// A host at a remote site may have no clock battery and no time server, so its clock can start in
// 1970 or years ahead. The validity of certificates and tokens and the time of a freshness proof
// must not depend on such a clock. A Clock therefore follows the host's clock only while nothing
// contradicts it, and otherwise counts on from the last time that it trusted. It never sets the
// host's clock.
package homeclock

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// Tolerance is the difference up to which two clocks agree.
	Tolerance = 5 * time.Second
	// minReported is the smallest correction that counts as a problem.
	minReported = time.Minute
	// maxDrift bounds how far the monotonic clock may run ahead during a long outage.
	maxDrift = day
	// maxSetback is the largest step back that is not taken for a correction of the host's clock, if
	// nothing else tells. It bounds how early tokens expire after a start with an impossible clock.
	maxSetback = day
	// maxPause is the longest time that the monotonic clock is believed to have missed, as it does while a
	// virtual machine is paused.
	maxPause = day
	// minSuspicious is the smallest unconfirmed jump ahead that is reported. A site is often off for a
	// few days.
	minSuspicious = 7 * day
	// maxLeap is the longest time for which a node is believed to have been off. If the host's clock
	// has advanced by more, it is taken to be wrong.
	maxLeap = year

	day  = 24 * time.Hour
	year = 365 * day
)

// Host provides the clocks of the host. It has the methods of node.Clock.
type Host interface {
	Monotonic() time.Duration
	Wall() time.Time
}

// Clock is the host's clock, corrected by what the node knows about the time at the home site. It
// is safe for concurrent use.
type Clock struct {
	host     Host
	updating sync.Mutex // serializes the replacement of state
	state    atomic.Pointer[state]
	// synced is the latest expiry, in Unix nanoseconds, that Expired has asked to be made durable.
	synced atomic.Int64
	urgent chan struct{} // signaled by Expired
}

// state is what a Clock knows at one instant.
type state struct {
	steady time.Duration // the instant, on the monotonic clock
	// earliest is a time from the home site plus the time for which the node has run since. The true
	// time is not before it. It is zero if the home site has never given a time.
	earliest time.Time
	// assumed is the last result of Trusted plus the time for which the node has run since, or zero.
	assumed time.Time
	// doubted is the part of assumed that comes from jumps of the host's clock that the home site has
	// not confirmed. The first maxSetback of each jump does not count.
	doubted time.Duration
	// proven is the time of the replica's last freshness proof plus the time for which the node has run
	// since its start. It is zero once the home site has given its time.
	proven time.Time
	// recorded is the latest time that this run has loaded or saved, plus the time for which the node has
	// run since. It is zero once the home site has given its time.
	recorded time.Time
	// shown is the time on the host's clock at that instant.
	shown time.Time
	// corrected is set once the host's clock has been set back while this process runs. A restart can
	// take a clock back by accident, but a step on a running host comes from an operator or from NTP.
	corrected bool
	// asked is set once this process has tried to get the time from the home site, and compared once
	// that has succeeded.
	asked, compared bool
	// offset is how far the host's clock was ahead of earliest at that comparison, and wrong is set
	// if the two disagreed.
	offset time.Duration
	wrong  bool
	// lead is the offset of a wrong clock, as far as it can still apply. It outlasts a restart.
	lead time.Duration
	// claimed is the current claim plus the time for which the node has run since, or zero.
	claimed time.Time
	// comparedAt and claimedAt are the instants of the last comparison and claim, on the monotonic clock.
	comparedAt, claimedAt time.Duration
}

// New returns a Clock that knows nothing yet, and so follows the host's clock.
func New(host Host) *Clock {
	c := &Clock{host: host, urgent: make(chan struct{}, 1)}
	c.state.Store(&state{steady: host.Monotonic()})
	return c
}

// read returns the state advanced to this instant, and the time on the host's clock.
func (c *Clock) read() (s state, host time.Time) {
	s = *c.state.Load()
	elapsed := c.host.Monotonic() - s.steady
	s.steady += elapsed
	for _, t := range [...]*time.Time{&s.earliest, &s.assumed, &s.proven, &s.recorded, &s.shown, &s.claimed} {
		if !t.IsZero() {
			*t = t.Add(elapsed)
		}
	}
	if s.steady-s.claimedAt > claimLifetime {
		s.claimed = time.Time{}
	}
	host = c.host.Wall().Round(0)
	s.observe(host)
	return s, host
}

// observe notes the time on the host's clock, and whether that clock has gone back.
func (s *state) observe(host time.Time) {
	switch ahead := host.Sub(s.assumed); {
	case s.earliest.Sub(host) > maxDrift: // the clock has not been set yet
	case s.shown.Sub(host) > Tolerance:
		s.corrected, s.lead = true, 0
	case s.lead > 0 && ahead < s.lead-maxSetback: // the clock was corrected while the node was off
		s.lead = 0
	case s.lead > 0 && ahead < s.lead-Tolerance:
		s.lead = max(ahead, 0)
	}
	s.shown = host
}

// update changes the state with fn, and returns the new state.
func (c *Clock) update(fn func(s *state, host time.Time)) state {
	c.updating.Lock()
	defer c.updating.Unlock()
	s, host := c.read()
	fn(&s, host)
	c.state.Store(&s)
	return s
}

// checked reports whether the host's clock was compared with the home site's, and has not jumped since.
func (s *state) checked(host time.Time) bool {
	return s.compared && (host.Sub(s.earliest)-s.offset).Abs() <= Tolerance
}

// now returns the best estimate of the time.
func (s *state) now(host time.Time) time.Time {
	if s.checked(host) {
		if s.wrong {
			return s.earliest
		}
		return host
	}
	if s.earliest.IsZero() {
		return host
	}
	// A clock that was behind is not advanced, because that would lock clients out if it has been set since.
	host = host.Add(-max(s.lead, 0))
	// This process has counted the time since the home site gave it, so a jump cannot be time without power.
	if s.compared && host.Sub(s.earliest) > maxPause {
		return s.earliest
	}
	known := s.earliest
	if s.assumed.After(known) {
		known = s.assumed
	}
	behind := s.earliest.Sub(host)
	if behind > Tolerance && behind <= maxDrift { // as after a correction by hand
		return s.earliest
	}
	if behind > maxDrift || (!s.assumed.IsZero() && host.Sub(known) > maxLeap) {
		// Nothing shows any more whether the node was off during a jump or the clock was wrong.
		if credible := s.assumed.Add(-s.doubted); credible.After(s.earliest) {
			return credible
		}
		return s.earliest
	}
	return host
}

// assume makes t the time from which the clock counts on.
func (s *state) assume(t time.Time) {
	switch step := t.Sub(s.assumed); {
	case s.assumed.IsZero() || s.earliest.IsZero():
	case step > maxSetback:
		s.doubted += step - maxSetback
	case step < 0:
		s.doubted = max(s.doubted+step, 0)
	}
	s.assumed = t
}

// Now returns the time by which the node verifies its peers: the current claim if there is one, and
// otherwise Trusted. c may be nil.
func (c *Clock) Now() time.Time {
	if c != nil {
		if s, _ := c.read(); !s.claimed.IsZero() {
			return s.claimed
		}
	}
	return c.Trusted()
}

// Trusted returns the best estimate of the true time. If c is nil, as on a voter, it
// returns the time on the host's clock.
func (c *Clock) Trusted() time.Time {
	if c == nil {
		return time.Now()
	}
	s, host := c.read()
	return s.now(host)
}

// Wall returns the uncorrected time on the host's clock, which other programs on the host use.
func (c *Clock) Wall() time.Time {
	if c == nil {
		return time.Now()
	}
	return c.host.Wall().Round(0)
}

// Latest returns the time by which tokens expire. It is like Trusted, but is never before Earliest, and a
// restart does not take it back by up to a day, as it would on a host that starts with the time that it
// last saved. Setting the clock back while the node runs does, so that a correction makes tokens work again.
func (c *Clock) Latest() time.Time {
	if c == nil {
		return time.Now()
	}
	s, host := c.read()
	if latest := s.latest(host); latest.After(s.earliest) {
		return latest
	}
	return s.earliest
}

func (s *state) latest(host time.Time) time.Time {
	now := s.now(host)
	if s.asked {
		return now
	}
	latest := notBefore(now, s.proven)
	if !s.corrected {
		latest = notBefore(latest, s.recorded)
	}
	return latest
}

// notBefore returns floor if t is before it by at most maxSetback, and t otherwise.
func notBefore(t, floor time.Time) time.Time {
	if t.Before(floor) && floor.Sub(t) <= maxSetback {
		return floor
	}
	return t
}

// Earliest returns a time that has certainly been reached at the home site. If the home site cannot
// tell its time, because it runs an earlier version, Earliest returns Trusted.
func (c *Clock) Earliest() time.Time {
	s, host := c.read()
	if s.earliest.IsZero() || (s.asked && !s.compared) {
		return s.now(host)
	}
	return s.earliest
}

// Confirmed reports whether the home site has given its time since the node started, and since the
// host's clock last jumped, or there is a claim.
func (c *Clock) Confirmed() bool {
	s, host := c.read()
	return s.checked(host) || !s.claimed.IsZero()
}

// HasPassed reports whether t is long before a time that the home site has given or, if it has given
// none, before fallback.
func (c *Clock) HasPassed(t, fallback time.Time) bool {
	s, _ := c.read()
	if s.earliest.IsZero() {
		return t.Before(fallback)
	}
	return t.Before(s.earliest.Add(-maxDrift))
}

// A Reading is a time that a node at the home site has given in a response.
type Reading struct {
	home           time.Time
	sent, received time.Duration // on the monotonic clock
}

// Time returns the time that the node has given.
func (r Reading) Time() time.Time { return r.home }

// at returns the reading advanced to an instant on the monotonic clock.
func (r Reading) at(steady time.Duration) time.Time { return r.home.Add(steady - r.received) }

// Measure calls ask, which requests the time from a node at the home site.
func (c *Clock) Measure(ask func() (time.Time, error)) (Reading, error) {
	sent := c.host.Monotonic()
	home, err := ask()
	return Reading{home: home.Round(0), sent: sent, received: c.host.Monotonic()}, err
}

// Agrees reports whether a reading confirms the host's clock.
func (c *Clock) Agrees(r Reading) bool {
	s, host := c.read()
	return r.agrees(s.steady, host)
}

func (r Reading) agrees(steady time.Duration, host time.Time) bool {
	lead := host.Sub(r.home)
	return lead >= steady-r.received-Tolerance && lead <= steady-r.sent+Tolerance
}

// isSetback reports whether home is long before an earlier reading, although the host's clock is not there
// too and is not known to be far ahead. The clock at the home site is then the wrong one, and following it
// would revive expired tokens.
func (s *state) isSetback(home, host time.Time) bool {
	past := s.earliest.Add(-maxDrift)
	return home.Before(past) && !host.Before(past) && s.lead <= maxDrift
}

// Set corrects the clock by a reading from the leader, and reports whether it has done so. It ignores a
// setback, and takes a jump ahead that both clocks of the host contradict only as a claim.
func (c *Clock) Set(r Reading) (accepted bool) {
	c.update(func(s *state, host time.Time) {
		switch home := r.at(s.steady); {
		case s.isSetback(home, host):
		case s.disputes(home, host):
			s.claimed, s.claimedAt = home, s.steady
		default:
			accepted = true
			*s = state{steady: s.steady, earliest: home, assumed: home, asked: true, compared: true, comparedAt: s.steady, offset: host.Sub(home), shown: host}
			if !r.agrees(s.steady, host) {
				s.wrong, s.lead = true, s.offset
			}
		}
	})
	return accepted
}

// Seed completes the record of a clock with the times that the node's replica has: the leader's time at
// its last revision, and the time of its last freshness proof. Either may be zero.
func (c *Clock) Seed(written, proven time.Time) {
	c.update(func(s *state, _ time.Time) {
		// The record may be much older than the replica, if it could not be written. A revision that is
		// later than the proof was written while the leader's clock was wrong.
		if written.Unix() > 0 && (s.earliest.IsZero() || (written.After(s.earliest) && written.Before(proven))) {
			s.earliest = written
		}
		if s.assumed.IsZero() || (proven.After(s.assumed) && proven.Sub(s.assumed) <= maxLeap) {
			s.assumed, s.doubted = proven, 0
		}
		if !s.earliest.IsZero() && !s.compared {
			s.proven = proven
		}
	})
}

// Correction returns how far Latest is ahead of the host's clock. It is 0 while the host's clock is
// trusted, and if c is nil.
func (c *Clock) Correction() time.Duration {
	if c == nil {
		return 0
	}
	s, host := c.read()
	return s.latest(host).Sub(host)
}

// Corrects reports whether the node departs from the host's clock by enough to call a clock wrong.
// c may be nil.
func (c *Clock) Corrects() bool {
	if c == nil {
		return false
	}
	s, host := c.read()
	return s.claimDiffers(host) || c.Correction().Abs() >= minReported
}
