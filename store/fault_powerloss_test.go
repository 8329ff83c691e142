//go:build linux

package store

import (
	"math/rand/v2"
	"testing"

	"github.com/holdfast-db/holdfast/internal/testutil/faultfs"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

// recorded is a scenario that ran without faults, together with the number of disk operations after
// each step.
type recorded struct {
	disk     *faultfs.FS
	scenario *scenario
	facts    []durableFacts
	ops      []int
}

func record(t *testing.T, l *scenario) *recorded {
	t.Helper()
	r := &recorded{disk: faultfs.Mount(t), scenario: l, facts: l.facts(), ops: []int{0}}
	n := &testNode{t: t, scenario: l, path: r.disk.Path()}
	if _, err := n.run(func(int) { r.ops = append(r.ops, r.disk.Ops()) }); err != nil {
		t.Fatal(err)
	}
	return r
}

// during returns the step that contains operation op, and the guarantees before and after that
// step.
func (r *recorded) during(op int) (step int, before, after durableFacts) {
	for step+1 < len(r.ops) && r.ops[step+1] <= op {
		step++
	}
	return step, r.facts[step], r.facts[min(step+1, len(r.facts)-1)]
}

// losePower checks the files that a power loss after operation op leaves.
func (r *recorded) losePower(t *testing.T, op int, seed uint64) {
	step, before, after := r.during(op)
	defer func() {
		if t.Failed() {
			trace := r.disk.Trace()
			name := "the end"
			if step < len(r.scenario.steps) {
				name = r.scenario.steps[step].name
			}
			t.Fatalf("power was lost (seed %d) in step %q, after operation %d: %s", seed, name, op, trace[max(op, 1)-1])
		}
	}()
	left := r.disk.Crash(op, seed)
	r.scenario.want(t, left.Path(), before, after)
	left.Close()
}

// After a power loss at any point, the next start must find all acknowledged data and nothing that
// was never written. The test drops all unsynced writes first, and then keeps random subsets of
// them.
func TestPowerLoss_LosesNoDurableData(t *testing.T) {
	long.Skip(t)
	seed := seed.Value()
	for _, c := range []struct {
		name string
		life *scenario
		most int
	}{{"a whole life", fullScenario(), 70}, {"a new learner", newLearnerScenario(), 30}, {"large flushes", largeScenario(), 10}} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			rec := record(t, c.life)
			r := rand.New(rand.NewPCG(seed, 0))
			last := rec.disk.Ops()
			for _, op := range someOf(r, 0, last, 2*c.most) {
				rec.losePower(t, op, 0)
			}
			for round := range uint64(3) {
				for _, op := range someOf(r, 0, last, c.most) {
					rec.losePower(t, op, seed+round+1)
				}
			}
		})
	}
}
