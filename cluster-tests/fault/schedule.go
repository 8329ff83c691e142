package fault

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"
)

// Step is one scheduled fault in a plan.
type Step struct {
	Fault Fault
	At    time.Duration // start time within the plan; later if an earlier step overran
	For   time.Duration // duration of the fault
	Seed  uint64        // seeds the fault's random choices, such as members and severity
	// Monitor, if not nil, observes the cluster during a grey fault or a long partition.
	Monitor Monitor
}

func (s Step) String() string {
	return fmt.Sprintf("%-28s at %7v for %7v", s.Fault.Name, s.At.Round(time.Millisecond), s.For.Round(time.Millisecond))
}

// Plan returns a random sequence of faults, separated by quiet periods, that fills the given
// duration. Every fault is used once before any is repeated, and about one step in six combines two
// faults. The same arguments always give the same plan.
func Plan(seed uint64, faults []Fault, within time.Duration) []Step {
	rng := rand.New(rand.NewPCG(seed, 0xfa17))
	var plan []Step
	var deck []Fault
	for at := time.Duration(0); len(faults) > 0; {
		if len(deck) == 0 {
			for _, i := range rng.Perm(len(faults)) {
				deck = append(deck, faults[i])
			}
		}
		at += draw(rng, 200*time.Millisecond, 2*time.Second)
		f := deck[0]
		deck = deck[1:]
		if rng.IntN(6) == 0 {
			f = withCompanion(f, faults, rng)
		}
		step := Step{Fault: f, At: at, For: draw(rng, f.MinDuration, f.MaxDuration), Seed: rng.Uint64()}
		if at+step.For > within {
			if f.MinDuration > within-at {
				break
			}
			step.For = within - at
		}
		plan = append(plan, step)
		at += step.For
	}
	return plan
}

// Record describes a fault that has ended.
type Record struct {
	Fault    string
	What     string   // the fault's own description of its actions
	Nodes    []string // the members that it claimed
	From, To time.Time
	// Err is ErrMissed or another error if the fault was not fully injected or undone.
	Err error
}

// Run executes a plan and then heals the target. It calls report, if not nil, after each step. Run
// returns at the end of the plan or soon after ctx is done. In both cases all faults have been
// undone, unless the error says otherwise. ErrMissed from a step is not treated as an error.
func Run(ctx context.Context, t Target, plan []Step, report func(Record)) error {
	began := time.Now()
	var errs []error
	for _, step := range plan {
		if !sleep(ctx, step.At-time.Since(began)) {
			break
		}
		due := time.Now()
		r := step.act(ctx, t)
		began = began.Add(r.From.Sub(due)) // waiting for a healthy cluster delays the rest of the plan
		if report != nil {
			report(r)
		}
		if r.Err != nil && !errors.Is(r.Err, ErrMissed) && ctx.Err() == nil {
			errs = append(errs, fmt.Errorf("fault %s: %w", r.Fault, r.Err))
		}
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
	defer cancel()
	return errors.Join(append(errs, Heal(ctx, t))...)
}

// act injects the step's fault, waits for its duration, and undoes it.
func (step Step) act(ctx context.Context, t Target) Record {
	check := step.Monitor != nil && step.Fault.Static && step.For >= minCheckedDuration && step.Monitor.AwaitHealthy(ctx, step.Fault.Name)
	began := time.Now()
	s := &Scene{Target: t, Rand: rand.New(rand.NewPCG(step.Seed, 0x5ce7e)), deadline: began.Add(step.For)}
	err := step.Fault.CheckTarget(t)
	if err == nil {
		err = step.Fault.Act(ctx, s)
	}
	// Run the monitor during a grey fault even if it checks nothing, because such a fault needs the
	// monitor's large writes in order to have an effect.
	if err == nil && step.Monitor != nil && s.impact != nil && (check || s.impact.Grey) {
		step.Monitor.Observe(ctx, step.Fault.Name, *s.impact, s.deadline, check)
	}
	if err == nil {
		sleep(ctx, time.Until(s.deadline))
	}
	if undone := s.end(ctx); undone != nil {
		err = fmt.Errorf("it acted (%v), but is not undone: %w", err, undone)
	}
	return Record{Fault: step.Fault.Name, What: strings.Join(s.what, "; "), Nodes: s.claimed, From: began, To: time.Now(), Err: err}
}

// draw returns a random duration between least and most, inclusive.
func draw(rng *rand.Rand, least, most time.Duration) time.Duration {
	return least + time.Duration(rng.Int64N(int64(max(1, most-least+1))))
}

// between returns a random duration between least and most, using the scene's random source.
func (s *Scene) between(least, most time.Duration) time.Duration { return draw(s.Rand, least, most) }
