package loop

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// Target is the place where a program gets its versions. A Driver is locked while it calls these methods.
type Target[T any] interface {
	// Check tests the offered version without changing the target.
	Check(context.Context) error
	// Write puts that version into the target, and returns the Written event.
	Write() Event[T]
	// Restore puts State.Current back. It may be repeated after a crash.
	Restore() error
	// Reload makes the program use the target. With Policy.Supervises it only begins that, and the supervisor sends Reloaded.
	Reload(context.Context) error
	// Emptied returns Event.Emptied.
	Emptied() bool
	// Save stores the driver's State durably.
	Save() error
}

// Health tests a program.
type Health interface {
	// Sample runs the test once.
	Sample(context.Context) error
	// Verdict runs it until the result is clear. If starting is set, the program first gets its grace time.
	Verdict(ctx context.Context, starting bool) error
	// Pause waits until the next verdict is due, and returns false if the context ends first.
	Pause(context.Context) bool
}

// Reporter passes results on to the cluster.
type Reporter interface {
	// Set reports a result until the next one, and Healthy reports a success once.
	Set(Indexes, error)
	Healthy(Indexes)
	// Busy repeats the last report until the next one.
	Busy()
}

// Driver runs a loop. Callers hold its lock while they call Handle or use State and Indexes.
type Driver[T any] struct {
	sync.Mutex
	State State[T]
	// Indexes identifies the newest version in reports.
	Indexes  Indexes
	Policy   Policy
	Target   Target[T]
	Health   Health
	Reporter Reporter
	Warn     func(error)

	warm        bool // the program has had its grace time
	stopMonitor context.CancelFunc
	monitors    sync.WaitGroup
	handled     wake.Signal
}

// Handle takes an event and all actions that follow from it, and returns the failure of the newest version, if any.
// A watch then monitors the program until ctx ends. A step that ctx interrupts stays outstanding.
func (d *Driver[T]) Handle(ctx context.Context, e Event[T]) error {
	defer d.handled.Notify()
	for ctx.Err() == nil || e.Kind == Written { // The state must follow a write, even at an interrupt.
		e.Emptied = d.Target.Emptied()
		before := d.State
		next, action := before.Next(d.Policy, e, time.Now())
		d.State = next
		if next.progress() != before.progress() {
			if err := d.Target.Save(); err != nil {
				// A write could not be undone after a kill. Any other step would only be repeated.
				d.Warn(err)
				if action == Write && next.Step == Restoring {
					e = Event[T]{Kind: Written, Err: err}
					continue
				}
			}
		}
		if action == Restore && next.Current.ID != before.Current.ID {
			d.Warn(fmt.Errorf("going back to the last good version, because %w", e.Err))
		}
		switch {
		case action == Wait, action == Verify && d.Policy.Supervises:
			d.monitor(ctx)
			return d.report()
		case action == Reload && d.Policy.Supervises:
			return cmp.Or(d.perform(ctx, action).Err, d.report())
		}
		e = d.perform(ctx, action)
	}
	return ctx.Err()
}

// progress returns a text that changes when s must be stored again.
func (s State[T]) progress() string {
	return fmt.Sprint(s.Step, s.Current.ID, s.Current.Layers, s.Current.WasHealthy, s.Current.RolledBack, len(s.Earlier), s.Rejected, s.Refused, s.Down)
}

func (d *Driver[T]) perform(ctx context.Context, action Action) Event[T] {
	switch action {
	case Sample:
		d.Suspend()
		d.Reporter.Busy()
		return Event[T]{Kind: Sampled, Err: d.Health.Sample(ctx)}
	case Check:
		d.Reporter.Busy()
		return Event[T]{Kind: Checked, Err: d.Target.Check(ctx)}
	case Write:
		return d.Target.Write()
	case Restore:
		_ = d.report() // A rollout should halt before the site has recovered.
		return Event[T]{Kind: Restored, Err: d.Target.Restore()}
	case Reload:
		d.Suspend()
		d.warm = false
		return Event[T]{Kind: Reloaded, Err: d.Target.Reload(ctx)}
	default:
		d.warm = true
		return Event[T]{Kind: Probed, Err: d.Health.Verdict(ctx, action == Verify)}
	}
}

func (d *Driver[T]) report() error {
	r := d.State.Report(d.Policy)
	switch {
	case r.Excused:
		d.Reporter.Set(d.Indexes.withoutVersion(), r.Failure)
	case r.Applied && d.Policy.Monitors:
		d.Reporter.Healthy(d.Indexes)
	case r.Applied || r.Failure != nil:
		d.Reporter.Set(d.Indexes, r.Failure)
	}
	return r.Failure
}

// monitor turns verdicts into events in the background of a watch, unless that is happening already.
func (d *Driver[T]) monitor(ctx context.Context) {
	wanted := d.Policy.Watches && d.Policy.Monitors
	if !wanted || d.stopMonitor != nil || (d.Policy.Supervises && !d.State.run.loaded) {
		return
	}
	current, stop := context.WithCancel(ctx)
	d.stopMonitor = stop
	starting := !d.warm
	d.monitors.Go(func() {
		for ; starting || d.Health.Pause(current); starting = false {
			err := d.Health.Verdict(current, starting)
			d.Lock()
			if current.Err() == nil {
				d.warm = true
				_ = d.Handle(ctx, Event[T]{Kind: Probed, Err: err}) // The health check warns of its own failures.
			}
			d.Unlock()
		}
	})
}

// AwaitVerdict waits until a monitored version on probation has proved healthy, or has been undone. The caller does not hold the lock.
func (d *Driver[T]) AwaitVerdict(ctx context.Context) {
	for ctx.Err() == nil {
		d.Lock()
		s, handled := d.State, d.handled.Wait()
		onProbation := len(s.Earlier) > 0 && s.run.health != well && s.Step != Restoring
		open := d.stopMonitor != nil && onProbation && !d.Target.Emptied()
		d.Unlock()
		if !open {
			return
		}
		select {
		case <-handled:
		case <-ctx.Done():
		}
	}
}

// Suspend stops monitoring until the next event. The caller holds the lock.
func (d *Driver[T]) Suspend() {
	if d.stopMonitor != nil {
		d.stopMonitor()
		d.stopMonitor = nil
	}
}

// Close ends the monitoring, and waits for it. The caller does not hold the lock.
func (d *Driver[T]) Close() {
	d.Lock()
	d.Suspend()
	d.Unlock()
	d.monitors.Wait()
}
