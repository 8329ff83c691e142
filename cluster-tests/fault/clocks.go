package fault

import (
	"context"
	"strings"
	"time"
)

// Clocks is implemented by targets in which each member has its own clock, as on a separate host.
// Wall clocks can be set wrong. Monotonic clocks can only be stopped.
type Clocks interface {
	// OwnClocks reports whether the members have separate clocks. Not every machine supports this.
	OwnClocks() bool
	// Jump moves the wall clocks forward by the given duration, or back if it is negative.
	Jump(ctx context.Context, by time.Duration, names ...string) error
	// Strobe makes the wall clocks jump back and forth: they alternate between an offset of swing
	// and no such offset, and switch after each period. It replaces any skew.
	Strobe(ctx context.Context, swing, period time.Duration, names ...string) error
	// Skew makes the wall clocks gain the given number of seconds per second, or lose them if gain
	// is negative. It replaces any strobe.
	Skew(ctx context.Context, gain float64, names ...string) error
	// ResetClocks stops any strobe or skew and sets the wall clocks to the correct time.
	ResetClocks(ctx context.Context, names ...string) error
	// Suspend simulates suspending the members' hosts. It is like Target.Pause, but also stops the
	// clock that Go's timers use. Target.Resume wakes the hosts.
	Suspend(ctx context.Context, names ...string) error
}

var clocks = &Ability{
	Name: "clocks for each member",
	Has:  func(t Target) bool { c, ok := t.(Clocks); return ok && c.OwnClocks() },
	Heal: func(ctx context.Context, t Target) error { return t.(Clocks).ResetClocks(ctx, namesOf(t.Members())...) },
}

// wrongClock returns a fault that calls act to disturb the wall clock of each selected member. The
// clocks are corrected when the fault ends.
func wrongClock(name, what string, who selector, act func(ctx context.Context, s *Scene, t Clocks, name string) error) Fault {
	return Fault{
		Name: name, What: what, Group: "clock", Needs: []*Ability{clocks}, MinDuration: 500 * time.Millisecond, MaxDuration: 8 * time.Second,
		Act: func(ctx context.Context, s *Scene) error {
			names, err := who(ctx, s)
			if err != nil {
				return err
			}
			t := s.Target.(Clocks)
			s.Undo(func(ctx context.Context) error { return t.ResetClocks(ctx, names...) })
			for _, name := range names {
				if err := act(ctx, s, t, name); err != nil {
					return err
				}
			}
			return nil
		},
	}
}

// randomJump returns a random clock offset, forward or back. It is up to a second, up to a minute,
// or several hours, which is longer than any TTL or retention period in the tests.
func (s *Scene) randomJump() time.Duration {
	d := []time.Duration{s.between(10*time.Millisecond, time.Second), s.between(time.Second, time.Minute), s.between(time.Hour, 24*time.Hour)}[s.Rand.IntN(3)]
	if s.Rand.IntN(2) == 0 {
		return -d
	}
	return d
}

func bump(ctx context.Context, s *Scene, t Clocks, name string) error {
	by := s.randomJump()
	s.Logf("clock of %s jumps by %v", name, by)
	return t.Jump(ctx, by, name)
}

func strobe(ctx context.Context, s *Scene, t Clocks, name string) error {
	swing, period := s.randomJump(), s.between(2*time.Millisecond, 50*time.Millisecond)
	s.Logf("clock of %s jumps by %v and back every %v", name, swing, period)
	return t.Strobe(ctx, swing, period, name)
}

// skew moves a clock by up to five minutes, and then runs it at between zero and five times its
// normal speed.
func skew(ctx context.Context, s *Scene, t Clocks, name string) error {
	by, gain := s.between(-5*time.Minute, 5*time.Minute), -1+5*s.Rand.Float64()
	s.Logf("clock of %s is off by %v and gains %.2f", name, by, gain)
	if err := t.Jump(ctx, by, name); err != nil {
		return err
	}
	return t.Skew(ctx, gain, name)
}

// suspended returns a fault that suspends the hosts of the selected members.
func suspended(name, what string, who selector) Fault {
	return Fault{
		Name: name, What: what, Group: "clock", Needs: []*Ability{clocks}, MinDuration: briefly, MaxDuration: 5 * time.Second,
		Act: func(ctx context.Context, s *Scene) error {
			names, err := who(ctx, s)
			if err != nil {
				return err
			}
			s.Logf("suspend %s", strings.Join(names, " "))
			s.Undo(func(ctx context.Context) error { return s.Target.Resume(ctx, names...) })
			return s.Target.(Clocks).Suspend(ctx, names...)
		},
	}
}

var clockFaults = []Fault{
	wrongClock("clock-bump", "the leader's wall clock jumps", theLeader, bump),
	wrongClock("clock-bump-one", "the wall clock of a member jumps", oneOf(anyone), bump),
	wrongClock("clock-strobe", "the leader's wall clock repeatedly jumps back and forth", theLeader, strobe),
	wrongClock("clock-strobe-one", "one member's wall clock repeatedly jumps back and forth", oneOf(anyone), strobe),
	wrongClock("clock-skew", "all wall clocks are off by minutes and run at different speeds", all, skew),
	suspended("suspension-leader", "the leader's host is suspended", theLeader),
	suspended("suspension-one", "one member's host is suspended", oneOf(anyone)),
	suspended("suspension-all", "all hosts are suspended", all),
}
