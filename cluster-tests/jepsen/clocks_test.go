package jepsen

import (
	"context"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

var _ fault.Clocks = (*processTarget)(nil)

// OwnClocks implements fault.Clocks.
func (c *processTarget) OwnClocks() bool { return c.Clocks }

// Jump implements fault.Clocks.
func (c *processTarget) Jump(_ context.Context, by time.Duration, names ...string) error {
	for _, n := range c.Named(names...) {
		n.Clock.Jump(by)
	}
	return nil
}

// Strobe implements fault.Clocks.
func (c *processTarget) Strobe(_ context.Context, swing, period time.Duration, names ...string) error {
	for _, n := range c.Named(names...) {
		n.Clock.Strobe(swing, period)
	}
	return nil
}

// Skew implements fault.Clocks.
func (c *processTarget) Skew(_ context.Context, gain float64, names ...string) error {
	for _, n := range c.Named(names...) {
		n.Clock.Skew(gain)
	}
	return nil
}

// ResetClocks implements fault.Clocks.
func (c *processTarget) ResetClocks(_ context.Context, names ...string) error {
	for _, n := range c.Named(names...) {
		n.Clock.Reset()
	}
	return nil
}

// Suspend implements fault.Clocks.
func (c *processTarget) Suspend(_ context.Context, names ...string) error {
	return c.SetPaused(true, names, (*harness.Node).Suspend)
}
