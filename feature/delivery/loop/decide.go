package loop

import (
	"slices"
	"time"
)

// Policy describes the command that runs a loop.
type Policy struct {
	// Watches is set unless the command exits after one version.
	Watches bool
	// Reloads and Monitors are set if it has --reload and --health.
	Reloads, Monitors bool
	// Supervises is set if the program is a child of the command.
	Supervises bool
	// Probation is the time after a change in which a failure brings the last good version back.
	Probation time.Duration
}

// Action is the next thing to do.
type Action int

// Each action but Wait leads to the event that is named beside it.
const (
	Wait    Action = iota
	Sample         // Sampled: run the health check once, before a change
	Check          // Checked: test the offered version
	Write          // Written: put it into the target
	Restore        // Restored: put Current back into the target
	Reload         // Reloaded: make the program use the target
	Verify         // Probed: wait for the grace time, and then for a verdict on health
	Probe          // Probed: the same without the grace time
)

// Kind is the kind of an Event.
type Kind int

// The kinds without a comment are the results of actions. A watch also gets Probed regularly while it waits.
const (
	Started Kind = iota // the command has started with the stored state
	Offered             // Version is the newest; the source repeats this at least when a retry is due
	Held                // a safeguard holds the newest keys back
	Exited              // the supervised program has ended unasked, or cannot start
	Sampled
	Checked
	Written
	Restored
	Reloaded
	Probed
)

// Event is something that has happened, or has failed with Err.
type Event[T any] struct {
	Kind Kind
	Err  error
	// Version and Retry belong to Offered. See State.Retry.
	Version Version[T]
	Retry   bool
	// Changes and Revertible belong to Offered and Written. They say whether the version changes the target, and
	// whether that had contents to go back to.
	Changes, Revertible bool
	// Rebase, unless nil, adapts the saved data of an earlier version to a Written target.
	Rebase func(T) T
	// Emptied is set if the target has lost its contents, and could restore them.
	Emptied bool
}

// bootPauses is the number of reloadPauses that a program has after a boot, before a version that has worked is undone.
const bootPauses = 2

// Next returns the state after an event, and the action to take once that state is stored. It does not modify s.
func (s State[T]) Next(p Policy, e Event[T], now time.Time) (State[T], Action) {
	s.Earlier, s.run.verified = slices.Clone(s.Earlier), false
	action := s.decide(p, e, now)
	switch action {
	case Restore:
		s.Step, s.run.loaded = Restoring, false
	case Reload:
		s.Step, s.run.loaded = Reloading, false
	}
	return s, action
}

func (s *State[T]) decide(p Policy, e Event[T], now time.Time) Action {
	switch e.Kind {
	case Started:
		return s.started(p, e)
	case Held:
		s.run.offer = e
		return Wait
	case Offered:
		return s.offered(p, e, now)
	case Sampled:
		s.observe(e.Err)
		return Check
	case Checked:
		if e.Err != nil {
			s.refuse(e.Err, now)
			return s.idle(p, e, now)
		}
		if s.run.offer.Changes { // A kill may leave half of the write.
			s.Step, s.run.stepBefore = Restoring, s.Step
		}
		return Write
	case Written:
		return s.written(p, e, now)
	case Restored:
		if e.Err != nil {
			s.run.unhealthy, s.run.excused, s.run.stepBefore = e.Err, true, Reloading
			return Wait
		}
		s.Step, s.run.stepBefore = s.run.stepBefore, Reloading
		if s.Step == Settled { // The program was never told of the write.
			return Wait
		}
		return Reload
	case Reloaded:
		s.run.loaded = e.Err == nil
		if s.run.loaded && p.Monitors {
			return Verify
		}
	case Probed:
		if s.Step != Settled && !s.run.loaded { // The result does not describe Current.
			return s.idle(p, e, now)
		}
	}
	return s.conclude(p, e, now)
}

func (s *State[T]) started(p Policy, e Event[T]) Action {
	s.run = run[T]{stepBefore: Reloading}
	switch undone := s.Rejected.Evidence != notUndone; {
	case s.Step == Restoring || (undone && e.Emptied):
		return Restore
	case e.Emptied:
		s.Step = Settled // The contents are reloaded when they are back.
	case s.Step == Reloading || p.Supervises:
		return Reload
	case undone && !p.Watches && p.Monitors:
		return Probe // The result decides whether this run tries the version again.
	}
	return Wait
}

func (s *State[T]) offered(p Policy, e Event[T], now time.Time) Action {
	v := e.Version
	s.run.offer = e
	if s.Refused.ID != v.ID {
		s.Refused, s.run.refusal = setback{}, nil
	}
	failed, due := s.Retry(p, v.ID, now)
	awaitsRetry := failed && (!due || !e.Retry)
	switch {
	case e.Err != nil || s.Step == Restoring || awaitsRetry:
		return s.idle(p, e, now)
	case !e.Changes && v.ID == s.Current.ID:
		return Write // This only renews the target's notes.
	case !p.Monitors || p.Supervises || !e.Changes || !e.Revertible:
	case s.run.health == unknown || (s.run.health == well && v.Digest != s.Previous): // A rollback does not wait.
		return Sample
	}
	return Check
}

func (s *State[T]) refuse(err error, now time.Time) {
	if s.Refused.ID != "" {
		s.Refused.Probes++
	}
	s.Refused.ID, s.Refused.At, s.run.refusal = s.run.offer.Version.ID, now, err
	s.Refused.Excused = s.run.health == ill && s.Current.ID != "" && s.Current.shouldWork()
}

func (s *State[T]) written(p Policy, e Event[T], now time.Time) Action {
	if e.Err != nil {
		s.refuse(e.Err, now)
		return s.idle(p, e, now)
	}
	if v := s.run.offer.Version; !e.Changes || (v.Digest == s.Current.Digest && len(s.Earlier) > 0) { // A repair does not end a probation.
		s.keep(v)
	} else {
		s.begin(v, e.Revertible, now)
	}
	s.Rejected.Evidence, s.Refused, s.run.refusal, s.run.stepBefore = notUndone, setback{}, nil, Reloading
	if e.Rebase != nil {
		for i, v := range s.Earlier {
			s.Earlier[i].Saved = e.Rebase(v.Saved)
		}
	}
	switch {
	case e.Changes:
		s.run.unhealthy = nil
		return Reload
	case !p.Watches && p.Monitors:
		return Probe
	}
	return s.idle(p, e, now)
}

func (s *State[T]) observe(err error) {
	s.run.health = ill
	if err == nil {
		s.run.health, s.run.wasWell = well, true
	}
}

// conclude takes a verdict on the program with the current version.
func (s *State[T]) conclude(p Policy, e Event[T], now time.Time) Action {
	r, before, reloaded := &s.Rejected, s.run.health, s.Step == Reloading
	if s.run.loaded {
		s.Step = Settled
	}
	if s.run.unhealthy == nil {
		s.run.excused = before != well && (s.Current.WasHealthy || slices.ContainsFunc(s.Earlier, Version[T].shouldWork)) // A first version has no before.
	}
	s.observe(e.Err)
	s.run.unhealthy, s.run.verified = e.Err, e.Err == nil
	s.Current.WasHealthy = s.Current.WasHealthy || e.Err == nil
	s.expire(p, now)

	switch {
	case r.Evidence == notUndone || r.Evidence == proven:
	case e.Err != nil:
		r.Evidence = outage
	case r.Evidence == awaited:
		r.Evidence, r.Excused = proven, r.Excused && !s.run.suspected
	default:
		r.Evidence = recovered
	}

	if e.Err == nil {
		s.Down = setback{}
		return Wait
	}

	begins := s.Down.At.IsZero()
	if begins || reloaded {
		s.Down.At = now
	}
	if begins && now.Sub(s.run.lastReload.At) < time.Hour {
		s.Down.Probes = s.run.lastReload.Probes
	}

	booting := s.Current.WasHealthy && !s.run.wasWell && e.Kind != Exited
	mayReload := p.Reloads && begins && !reloaded
	switch {
	case booting && p.Watches && s.Down.Probes < bootPauses:
	case booting && !p.Watches && mayReload: // A single run cannot wait for a pause.
		return Reload
	case len(s.Earlier) > 0:
		// A command that could not see the program's health before has only the restored version to compare with.
		unobserved := before == unknown && (!p.Monitors || (e.Kind == Exited && !s.Current.WasHealthy))
		s.run.suspected = unobserved || (!p.Watches && booting)
		return s.revert(now)
	case e.Kind == Exited && r.Evidence == outage: // No version works, so the next command starts with the newest.
		*r = setback{}
	}
	return s.idle(p, e, now)
}

// revert goes back to the last good version, or to the oldest if that has failed too.
func (s *State[T]) revert(now time.Time) Action {
	to := 0
	if r := &s.Rejected; r.Evidence == notUndone {
		to = len(s.Earlier) - 1
		r.ID, r.Reason, r.At, r.Evidence, r.Excused = s.Current.ID, s.run.unhealthy.Error(), now, awaited, s.run.excused
	}
	s.Current, s.Earlier, s.Previous, s.run.unhealthy = s.Earlier[to], s.Earlier[:to], "", nil
	return Restore
}

// idle looks after the current version while there is no other to try.
func (s *State[T]) idle(p Policy, e Event[T], now time.Time) Action {
	switch {
	case s.Step == Restoring || (e.Emptied && (e.Kind == Offered || e.Kind == Checked)):
		return Restore
	case e.Emptied || (s.Current.ID == "" && s.Step == Settled):
	case s.run.unhealthy != nil && reloadPauses.over(s.Down.Probes, s.Down.At, now):
		s.Down.At, s.Down.Probes = now, s.Down.Probes+1
		if p.Reloads {
			s.run.lastReload = s.Down
			return Reload
		}
	}
	return Wait
}
