package fakeclock

import (
	"context"
	"os"
	"os/exec"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Clock is the clock of a simulated host, shared by all programs started with its Start method. It
// shows the real time until one of its methods changes it. It is safe for concurrent use.
type Clock struct {
	mu         sync.Mutex
	wall       time.Duration // fixed offset of the wall clock, not counting drift
	asleep     time.Duration // total time suspended; CLOCK_MONOTONIC lags by this much
	fellAsleep time.Time     // zero while awake
	drift      drift
	since      time.Time          // when the current drift began
	stop       context.CancelFunc // stops the goroutine that applies the drift; nil if there is none
	programs   []program
}

// drift describes how the offset of the wall clock changes over time.
type drift struct {
	gain   float64       // seconds gained per real second
	swing  time.Duration // extra offset during every second period
	period time.Duration
}

// shifts holds the offsets of the fake clocks from the real ones.
type shifts struct{ wall, monotonic time.Duration }

// program is a process whose clocks this package controls.
type program interface {
	// set updates the offsets, each of them atomically. It fails once the process has exited.
	set(shifts) error
	close()
}

// New returns a clock that lives until the end of the test. It skips the test if this machine does
// not support fake clocks.
func New(t testing.TB) *Clock {
	t.Helper()
	if err := Possible(); err != nil {
		t.Skipf("SKIPPED: programs cannot be given clocks here; it takes Linux on amd64, ptrace, and /proc/PID/mem that can be written: %v", err)
	}
	c := &Clock{}
	t.Cleanup(c.close)
	return c
}

// close stops controlling the programs. They keep their current offsets.
func (c *Clock) close() {
	c.setDrift(drift{})
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.programs {
		p.close()
	}
	c.programs = nil
}

// Start starts a command with this clock, and is used instead of cmd.Start. The clock is installed
// when the process executes the program at path. That is either the command itself or a program
// that it execs, as `ip netns exec` does. If Start returns an error, the process has exited. If the
// host was suspended, Start wakes it.
func (c *Clock) Start(cmd *exec.Cmd, path string) error {
	c.Wake()
	return start(cmd, path, func(p program) error {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.programs = append(c.programs, p)
		return p.set(c.now())
	})
}

// Jump moves the wall clock forward by the given duration, or back if the duration is negative.
func (c *Clock) Jump(by time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wall += by
	c.publish()
}

// Strobe makes the wall clock jump back and forth: the clock is shifted by swing for one period,
// unshifted for the next, and so on. The period should be at least a few milliseconds. A swing of 0
// stops the strobe. Strobe cancels any earlier call to Skew.
func (c *Clock) Strobe(swing, period time.Duration) {
	to := drift{swing: swing, period: period}
	if swing == 0 {
		to = drift{}
	}
	c.setDrift(to)
}

// Skew makes the wall clock gain the given number of seconds per second, or lose them if gain is
// negative. With 0.5 it runs at 1.5 times the normal speed. With 0 it runs at normal speed again,
// but keeps the offset that it has accumulated. Skew replaces any strobe.
func (c *Clock) Skew(gain float64) { c.setDrift(drift{gain: gain}) }

// Reset stops any strobe or skew and sets the wall clock to the real time.
func (c *Clock) Reset() {
	c.setDrift(drift{})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wall = 0
	c.publish()
}

// Sleep starts a suspension of the host. The caller must have sent SIGSTOP to p, which must be a
// child process. Sleep returns once p has stopped.
func (c *Clock) Sleep(p *os.Process) error {
	if err := awaitStop(p.Pid); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.fellAsleep = time.Now()
	return nil
}

// Wake ends a suspension, and must be called before the program is sent SIGCONT. To the program,
// CLOCK_MONOTONIC, and with it Go's timers, will appear to have stood still. Wake does nothing if
// the host is not suspended.
func (c *Clock) Wake() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.fellAsleep.IsZero() {
		c.asleep += time.Since(c.fellAsleep)
		c.fellAsleep = time.Time{}
		c.publish()
	}
}

// Ahead returns the current offset of the wall clock from the real time.
func (c *Clock) Ahead() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.now().wall
}

// resolution is the interval at which the offsets of a drifting clock are updated.
const resolution = time.Millisecond

// setDrift replaces the current drift of the wall clock.
func (c *Clock) setDrift(to drift) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stop != nil {
		c.stop()
		c.stop = nil
		c.drift.swing = 0
		c.wall = c.now().wall
	}
	c.drift, c.since = to, time.Now()
	if to != (drift{}) {
		ctx, stop := context.WithCancel(context.Background())
		c.stop = stop
		go retry.Every(ctx, resolution, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.publish()
		})
	}
	c.publish()
}

// now returns the current offsets. The caller holds c.mu.
func (c *Clock) now() shifts {
	passed := time.Since(c.since)
	s := shifts{wall: c.wall + time.Duration(c.drift.gain*float64(passed)), monotonic: -c.asleep}
	if c.drift.period > 0 && passed/c.drift.period%2 == 1 {
		s.wall += c.drift.swing
	}
	return s
}

// publish writes the current offsets to all programs, and forgets those that have exited. The
// caller holds c.mu.
func (c *Clock) publish() {
	s, running := c.now(), c.programs[:0]
	for _, p := range c.programs {
		if p.set(s) != nil {
			p.close()
			continue
		}
		running = append(running, p)
	}
	clear(c.programs[len(running):])
	c.programs = running
}
