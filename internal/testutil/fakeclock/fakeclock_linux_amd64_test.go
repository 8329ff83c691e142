package fakeclock

import (
	"os/exec"
	"syscall"
	"testing"
	"time"
)

// begin starts a probe with this clock, and stops it at the end of the test.
func (c *Clock) begin(t *testing.T) *probe {
	t.Helper()
	p, err := c.probe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := p.end(); err != nil {
			t.Error(err)
		}
	})
	return p
}

// see returns the probe's clock readings and the offset of its wall clock. The offset is accurate
// to within the duration of the query.
func (p *probe) see(t *testing.T) (s seen, ahead time.Duration) {
	t.Helper()
	s, err := p.ask()
	if err != nil {
		t.Fatal(err)
	}
	return s, time.Until(s.wall)
}

// near reports whether an offset is about d, allowing for a very busy machine.
func near(ahead, d time.Duration) bool { return (ahead - d).Abs() < 10*time.Second }

func (p *probe) expect(t *testing.T, d time.Duration) {
	t.Helper()
	if _, ahead := p.see(t); !near(ahead, d) {
		t.Errorf("the wall clock is ahead by %v, not %v", ahead, d)
	}
}

func TestJump_AffectsOnlyItsPrograms(t *testing.T) {
	one, other := New(t), New(t)
	a, b := one.begin(t), other.begin(t)
	a.expect(t, 0)
	for _, jump := range []time.Duration{time.Hour, -2 * time.Hour} {
		before, _ := a.see(t)
		one.Jump(jump)
		a.expect(t, one.Ahead())
		b.expect(t, 0)
		after, _ := a.see(t)
		if monotonic, boot := after.monotonic-before.monotonic, after.boot-before.boot; !near(monotonic, boot) {
			t.Errorf("Go's steady clock went on by %v while %v passed", monotonic, boot)
		}
	}
	a.expect(t, -time.Hour)
	one.begin(t).expect(t, -time.Hour) // a program started later sees the current offset
	one.Reset()
	a.expect(t, 0)
}

func TestStrobe_Alternates(t *testing.T) {
	c := New(t)
	p := c.begin(t)
	c.Strobe(time.Hour, 5*time.Millisecond)
	turns, there := 0, false
	for deadline := time.Now().Add(10 * time.Second); turns < 6; {
		if time.Now().After(deadline) {
			t.Fatalf("the clock has turned %d times in 10 s", turns)
		}
		if _, ahead := p.see(t); near(ahead, time.Hour) != there {
			there = !there
			turns++
		}
	}
	c.Strobe(0, 0)
	p.expect(t, 0)
}

func TestSkew_KeepsAccumulatedOffset(t *testing.T) {
	c := New(t)
	p := c.begin(t)
	for _, gain := range []float64{10_000, -10_000} {
		before, outside := c.Ahead(), time.Now()
		c.Skew(gain)
		for inside := time.Now(); time.Since(inside) < 10*time.Millisecond; { // the test needs real time to pass
			p.see(t)
		}
		c.Skew(0)
		gained, most := c.Ahead()-before, time.Since(outside)
		if gained.Abs() < 100*time.Second || gained.Abs() > 10_000*most || gained > 0 != (gain > 0) {
			t.Errorf("in between 10ms and %v with a gain of %v the clock gained %v", most, gain, gained)
		}
		p.expect(t, c.Ahead())
	}
}

// During a suspension Go's monotonic clock stands still, while the wall clock and CLOCK_BOOTTIME
// advance.
func TestSleep_StopsMonotonicClock(t *testing.T) {
	c := New(t)
	p := c.begin(t)
	began := time.Now()
	before, _ := p.see(t)
	if err := p.cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	if err := c.Sleep(p.cmd.Process); err != nil {
		t.Fatal(err)
	}
	const sleep = 300 * time.Millisecond
	<-time.After(sleep) // the test needs real time to pass
	c.Wake()
	if err := p.cmd.Process.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	after, _ := p.see(t)
	boot, monotonic, wall := after.boot-before.boot, after.monotonic-before.monotonic, after.wall.Sub(before.wall)
	// Both readings were taken within the elapsed time, and on either side of the suspension.
	elapsed := time.Since(began)
	if monotonic < 0 || monotonic > elapsed-sleep || min(boot, wall) < sleep || max(boot, wall) > elapsed {
		t.Errorf("in %v by CLOCK_BOOTTIME Go's steady clock went on by %v and the wall clock by %v", boot, monotonic, wall)
	}
}

// Programs are often started through a wrapper that execs them.
func TestStart_FollowsExec(t *testing.T) {
	c := New(t)
	env, err := exec.LookPath("env")
	if err != nil {
		t.Skip("SKIPPED: there is no program env")
	}
	c.Jump(time.Hour)
	p, err := c.probe(env)
	if err != nil {
		t.Fatal(err)
	}
	p.expect(t, time.Hour)
	if err := p.end(); err != nil {
		t.Error(err)
	}
}

func TestStart_FailsIfProgramNeverRuns(t *testing.T) {
	c := New(t)
	for _, command := range []string{"/nonexistent", "/bin/true"} {
		if err := c.Start(exec.Command(command), "/bin/sh"); err == nil {
			t.Errorf("%s became /bin/sh", command)
		}
	}
}
