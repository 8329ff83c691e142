package fault

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// ErrMissed reports that a fault was not injected although nothing failed: the operation that it
// waited for did not happen, or no suitable member was left. Faults return it wrapped.
var ErrMissed = errors.New("did not come about")

// undoTimeout is the time limit for undoing a fault.
const undoTimeout = time.Minute

// Scene holds the state of one active fault: its deadline, the members it has claimed, and the
// steps that undo it. It is not safe for concurrent use.
type Scene struct {
	Target Target
	Rand   *rand.Rand

	deadline time.Time                     // when the fault ends
	undo     []func(context.Context) error // run in reverse order
	claimed  []string                      // members claimed by this fault
	cuts     [][]Pair                      // one element per call to Cut; nil once healed
	what     []string                      // descriptions of the actions so far
	impact   *Impact                       // nil unless the fault is static
}

// Sleep waits for d or until the fault ends, whichever comes first. It reports whether the fault
// has time left.
func (s *Scene) Sleep(ctx context.Context, d time.Duration) bool {
	return sleep(ctx, min(d, time.Until(s.deadline))) && time.Now().Before(s.deadline)
}

// Await polls until cond returns true. It returns false if the fault ends first.
func (s *Scene) Await(ctx context.Context, cond func() bool) bool {
	for {
		if cond() {
			return true
		}
		if !s.Sleep(ctx, 10*time.Millisecond) {
			return false
		}
	}
}

// sleep is like retry.Sleep, but returns without yielding if d is not positive.
func sleep(ctx context.Context, d time.Duration) bool {
	if d <= 0 {
		return ctx.Err() == nil
	}
	return retry.Sleep(ctx, d)
}

// Undo registers f to be called when the fault ends. The functions run in reverse order of
// registration.
func (s *Scene) Undo(f func(context.Context) error) { s.undo = append(s.undo, f) }

// Logf adds a description of an action to the fault's entry in the history.
func (s *Scene) Logf(format string, args ...any) {
	s.what = append(s.what, fmt.Sprintf(format, args...))
}

// Claim reserves members, so that no other part of the fault chooses them.
func (s *Scene) Claim(names ...string) { s.claimed = append(s.claimed, names...) }

// Available returns the running members that satisfy the predicate and have not been claimed.
func (s *Scene) Available(of func(Member) bool) []string {
	return namesOf(slices.DeleteFunc(slices.Clone(s.Target.Members()), func(m Member) bool {
		return !of(m) || slices.Contains(s.claimed, m.Name) || !s.Target.Running(m.Name)
	}))
}

// Choose claims up to n random available members that satisfy the predicate. It returns ErrMissed
// if there are none.
func (s *Scene) Choose(n int, of func(Member) bool) ([]string, error) {
	names := s.Available(of)
	s.Rand.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	names = names[:min(n, len(names))]
	if len(names) == 0 {
		return nil, fmt.Errorf("%w: nobody is left to act on", ErrMissed)
	}
	slices.Sort(names)
	s.Claim(names...)
	return names, nil
}

// Leader waits for a leader and claims it. If no leader appears within half of the fault's
// remaining time, or the leader is already claimed, Leader claims a random voter instead.
func (s *Scene) Leader(ctx context.Context) (string, error) {
	name := s.leader(ctx)
	if name == "" || slices.Contains(s.claimed, name) {
		names, err := s.Choose(1, voter)
		if err != nil {
			return "", err
		}
		return names[0], nil
	}
	s.Claim(name)
	return name, nil
}

// leader returns the leader without claiming it, or "" if no leader appears within half of the
// fault's remaining time.
func (s *Scene) leader(ctx context.Context) string {
	until := time.Now().Add(time.Until(s.deadline) / 2)
	for {
		if name, ok := s.Target.Leader(ctx); ok {
			return name
		}
		if !s.Sleep(ctx, min(20*time.Millisecond, time.Until(until))) || !time.Now().Before(until) {
			return ""
		}
	}
}

// Cut blocks pairs in addition to the directions that this fault already blocks. The returned
// function heals only this cut, and is called automatically when the fault ends.
func (s *Scene) Cut(ctx context.Context, pairs []Pair) (heal func(context.Context) error, err error) {
	s.Logf("cut %s", describe(pairs))
	i := len(s.cuts)
	s.cuts = append(s.cuts, pairs)
	heal = func(ctx context.Context) error {
		if s.cuts[i] == nil {
			return nil
		}
		s.cuts[i] = nil
		return s.Target.Block(ctx, merged(s.cuts))
	}
	s.Undo(heal)
	return heal, s.Target.Block(ctx, merged(s.cuts))
}

// merged returns the sorted union of the lists.
func merged(lists [][]Pair) []Pair {
	all := slices.Concat(lists...)
	slices.SortFunc(all, func(a, b Pair) int { return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To)) })
	return slices.Compact(all)
}

// Kill kills members, and restarts them when the fault ends.
func (s *Scene) Kill(ctx context.Context, names ...string) error {
	s.Logf("kill %s", strings.Join(names, " "))
	s.Undo(func(ctx context.Context) error { return s.Target.Start(ctx, names...) })
	return s.Target.Kill(ctx, names...)
}

// Pause freezes members, and resumes them when the fault ends.
func (s *Scene) Pause(ctx context.Context, names ...string) error {
	s.Logf("pause %s", strings.Join(names, " "))
	s.Undo(func(ctx context.Context) error { return s.Target.Resume(ctx, names...) })
	return s.Target.Pause(ctx, names...)
}

// AwaitReady waits until a member is ready. It returns false if the fault ends first.
func (s *Scene) AwaitReady(ctx context.Context, name string) bool {
	return s.Await(ctx, func() bool { return s.Target.Ready(ctx, name) })
}

// end runs all undo steps, even if ctx is already canceled.
func (s *Scene) end(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
	defer cancel()
	var errs []error
	for _, f := range slices.Backward(s.undo) {
		errs = append(errs, f(ctx))
	}
	return errors.Join(errs...)
}

// Predicates that select the members a fault may act on.
func voter(m Member) bool   { return m.Voter }
func learner(m Member) bool { return !m.Voter && !m.Spare && !m.Edge }
func edge(m Member) bool    { return m.Edge }
func notEdge(m Member) bool { return !m.Edge }
func spare(m Member) bool   { return m.Spare }
func anyone(Member) bool    { return true }

func have(of func(Member) bool) func([]Member) bool {
	return func(members []Member) bool { return slices.ContainsFunc(members, of) }
}
