//go:build linux

package sim

import (
	"context"
	"sync"
	"time"
)

// clock is the clock of one simulated machine. Its node uses it for leases, staleness and entry
// timestamps. Faults can change the wall clock. The monotonic clock is the synctest bubble's, so it
// runs at the same rate for all members.
type clock struct {
	began time.Time

	mu     sync.Mutex
	ahead  time.Duration // offset of the wall clock at the time since
	since  time.Time
	gain   float64       // seconds gained per second
	swing  time.Duration // extra offset during every second period
	period time.Duration // 0 disables the swing
}

func newClock() *clock {
	now := time.Now()
	return &clock{began: now, since: now}
}

// Monotonic implements node.Clock.
func (c *clock) Monotonic() time.Duration { return time.Since(c.began) }

// Wall implements node.Clock.
func (c *clock) Wall() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	wall := now.Add(c.drift(now))
	if c.period > 0 && now.Sub(c.began)/c.period%2 == 1 {
		wall = wall.Add(c.swing)
	}
	return wall
}

// drift returns the offset of the wall clock, not counting the swing. The caller holds c.mu.
func (c *clock) drift(now time.Time) time.Duration {
	return c.ahead + time.Duration(c.gain*float64(now.Sub(c.since)))
}

// set calls change with c.mu held, after folding the drift so far into c.ahead. A change of rate
// therefore does not make the clock jump.
func (c *clock) set(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	c.ahead, c.since = c.drift(now), now
	change()
}

func (c *Cluster) eachClock(names []string, change func(*clock)) {
	for _, m := range c.named(names) {
		m.clock.set(func() { change(m.clock) })
	}
}

// OwnClocks implements fault.Clocks.
func (*Cluster) OwnClocks() bool { return true }

// Jump implements fault.Clocks.
func (c *Cluster) Jump(_ context.Context, by time.Duration, names ...string) error {
	c.eachClock(names, func(k *clock) { k.ahead += by })
	return nil
}

// Strobe implements fault.Clocks.
func (c *Cluster) Strobe(_ context.Context, swing, period time.Duration, names ...string) error {
	c.eachClock(names, func(k *clock) { k.gain, k.swing, k.period = 0, swing, period })
	return nil
}

// Skew implements fault.Clocks.
func (c *Cluster) Skew(_ context.Context, gain float64, names ...string) error {
	c.eachClock(names, func(k *clock) { k.gain, k.swing, k.period = gain, 0, 0 })
	return nil
}

// ResetClocks implements fault.Clocks.
func (c *Cluster) ResetClocks(_ context.Context, names ...string) error {
	c.eachClock(names, func(k *clock) { k.ahead, k.gain, k.swing, k.period = 0, 0, 0, 0 })
	return nil
}

// Suspend implements fault.Clocks. The simulation cannot stop a process's timers, so this is the
// same as Pause.
func (c *Cluster) Suspend(ctx context.Context, names ...string) error { return c.Pause(ctx, names...) }
