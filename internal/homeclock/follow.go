package homeclock

import (
	"context"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Home is a node's connection to the home site.
type Home interface {
	KnowsLeader() bool
	// HomeTime returns the time on the leader's clock.
	HomeTime(ctx context.Context) (time.Time, error)
}

const (
	// pollPeriod is how often Follow checks whether the host's clock has jumped.
	pollPeriod = time.Second
	// comparePeriod is the time between comparisons with the home site. While the clocks disagree, that
	// time grows from pollPeriod to wrongPeriod, because the fault may be the leader's.
	comparePeriod = time.Hour
	wrongPeriod   = time.Minute
	askTimeout    = 30 * time.Second
)

// Follow compares the clock with the home site's until ctx is done, and logs when the host's clock
// becomes wrong or right. It compares them as soon as there is a connection, after each jump of the
// host's clock, and periodically.
func (c *Clock) Follow(ctx context.Context, home Home, log hclog.Logger) {
	var logged string
	var due time.Duration // on the monotonic clock
	failed, backoff := false, retry.Backoff{Min: pollPeriod, Max: comparePeriod}
	recheck := retry.Backoff{Min: pollPeriod, Max: wrongPeriod}
	for ok := true; ok; ok = retry.Sleep(ctx, pollPeriod) {
		s, host := c.read()
		if !s.claimed.IsZero() { // the leader has to repeat or replace the claim before it lapses
			due = min(due, s.steady+wrongPeriod)
		}
		unconfirmed := !s.checked(host) || !s.claimed.IsZero()
		if (s.steady >= due || (!failed && unconfirmed)) && home.KnowsLeader() {
			failed = !c.compare(ctx, home)
			switch s, _ = c.read(); {
			case failed:
				due = s.steady + backoff.Next()
			case s.wrong:
				due = s.steady + recheck.Next()
			default:
				due = s.steady + comparePeriod
				recheck.Reset()
			}
			if !failed {
				backoff.Reset()
			}
		}
		switch problem := c.Problem(); {
		case problem == logged:
		case problem == "":
			logged = ""
			log.Info("the host's clock is used again")
		default:
			logged = problem
			log.Warn(problem, "assumed-time", c.Trusted().UTC().Format(time.RFC3339))
		}
	}
}

// compare sets the clock by the home site's, and reports whether that has succeeded.
func (c *Clock) compare(ctx context.Context, home Home) bool {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	r, err := c.Measure(func() (time.Time, error) { return home.HomeTime(ctx) })
	accepted := err == nil && c.Set(r)
	c.update(func(s *state, _ time.Time) { s.asked = true })
	return accepted
}
