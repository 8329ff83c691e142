//go:build linux

package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

// TestSimRecoveries restores, undoes and promotes while clients use locks, TTLs, counters and feeds.
func TestSimRecoveries(t *testing.T) {
	base := seed.Value()
	for i := range (*seeds + 29) / 30 {
		seed := base + uint64(i)
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			if out := simulate(t, recoveryScenario(t, seed)); len(out.failures) > 0 {
				t.Errorf("%s\nhistory and logs: %s%s", out, out.dir, again("TestSimRecoveries", seed))
			}
		})
	}
}

// recoveryScenario returns the usual cluster of a seed, except that it keeps all history and has no spare.
func recoveryScenario(t *testing.T, seed uint64) *scenario {
	faults, err := fault.Named("kill-leader,kill-one,kill-all,isolate-leader,cut-site,transfers,pause-leader-briefly")
	if err != nil {
		t.Fatal(err)
	}
	s := newScenario(seed, options{faults: faults, edgesEvery: 4})
	s.plan.shortHistory, s.plan.spare = false, false
	s.script = func(ctx context.Context, c *Cluster, o *outcome) error {
		o.history = history.New()
		env := &workload.Env{Nodes: c.nodes(), History: o.history, Seed: seed, Think: s.think, Clients: s.clients}
		x := &recoveryRun{c: c, out: o, env: env, r: rand.New(rand.NewPCG(seed, 4)), faults: faults, alive: env.Nodes}
		return x.run(ctx)
	}
	return s
}

// recoveryRun takes one cluster through a series of recoveries.
type recoveryRun struct {
	c        *Cluster
	out      *outcome
	env      *workload.Env
	r        *rand.Rand
	operator *workload.Recoveries
	faults   []fault.Fault    // nil after the promotion, which leaves a single voter
	alive    []*workload.Node // the nodes that have not been lost with the home site
}

func (x *recoveryRun) run(ctx context.Context) error {
	var loads []workload.Workload
	x.operator, loads = workload.NewRecoveries()
	run, err := workload.Start(ctx, x.env, loads...)
	if err != nil {
		return err
	}
	operating, stop := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer stop()
	for _, n := range x.env.Members() {
		watching.Go(func() { endPauses(operating, n) })
	}
	err = x.recoverRepeatedly(ctx)
	run.Stop()
	x.out.requests = len(x.env.History.Ops(""))
	if err != nil {
		return err
	}
	x.env.Nodes = x.alive
	limited, cancel := context.WithTimeout(ctx, recoverTime)
	defer cancel()
	if err := workload.AwaitEdges(limited, x.alive); err != nil {
		return err
	}
	found, err := run.Verify(ctx)
	for _, a := range found {
		x.out.failures = append(x.out.failures, a.String())
	}
	return errors.Join(err, workload.CheckInSync(limited, x.env.Members()), x.c.checkEdges(x.alive, true))
}

// endPauses acts as the operator of a leader. It ends a pause of locks once all earlier holders have stopped.
func endPauses(ctx context.Context, n *workload.Node) {
	for began := time.Now(); ctx.Err() == nil; time.Sleep(2 * time.Second) {
		if s, err := n.Status(ctx); err != nil || s.LocksPaused == 0 {
			began = time.Now()
		} else if time.Since(began) > holdersStop {
			_, _ = n.Do(ctx, http.MethodPost, "/v1/operator/lock-pause", []byte(`{"Length":"0s"}`)) // the next round retries
		}
	}
}

// holdersStop exceeds the TTL and lock-delay of every session in the workloads.
const holdersStop = time.Minute

// recoverRepeatedly runs each kind of recovery, and requires all workloads to continue afterwards.
func (x *recoveryRun) recoverRepeatedly(ctx context.Context) error {
	kinds := []workload.RecoveryKind{workload.Restore, workload.Restore, workload.Undo}
	x.r.Shuffle(len(kinds), func(i, j int) { kinds[i], kinds[j] = kinds[j], kinds[i] })
	err := x.env.AwaitWrites(ctx, workload.CrossedWrites...)
	for _, kind := range slices.Insert(kinds, 2+x.r.IntN(2), workload.Promotion) {
		switch {
		case err != nil:
			return err
		case kind == workload.Promotion:
			err = x.promote(ctx)
		default:
			err = x.rewind(ctx, kind)
		}
	}
	if err != nil {
		return err
	}
	return x.env.AwaitWrites(ctx, workload.CrossedWrites...)
}

// rewind repeats a restore or an undo until it has affected all workloads. A fault may hit the first attempt.
func (x *recoveryRun) rewind(ctx context.Context, kind workload.RecoveryKind) error {
	const attempts = 40
	members := workload.Members(x.alive)
	for attempt := range attempts {
		n := members[x.r.IntN(len(members))]
		if x.c.encrypted && !n.Voter {
			n = members[0] // a restore needs a voter's certificate
		}
		r, err := x.operator.Rewind(ctx, kind, n, func(request func()) error {
			time.Sleep(between(x.r, 0, 500*time.Millisecond))
			if attempt == 0 && x.faults != nil && x.r.IntN(2) == 0 {
				return x.disturb(ctx, request)
			}
			request()
			return nil
		})
		if err != nil || (r != nil && r.Crossed()) {
			return err
		}
		time.Sleep(time.Second) // new keys may be needed before the next snapshot
	}
	return fmt.Errorf("no %s has affected all workloads in %d attempts", kind, attempts)
}

// disturb injects a fault shortly after the start of a request.
func (x *recoveryRun) disturb(ctx context.Context, request func()) error {
	var requesting sync.WaitGroup
	requesting.Go(request)
	defer requesting.Wait()
	f := x.faults[x.r.IntN(len(x.faults))]
	step := fault.Step{Fault: f, At: between(x.r, 0, time.Millisecond<<x.r.IntN(10)), For: f.MinDuration, Seed: x.r.Uint64()}
	return fault.Run(ctx, x.c, []fault.Step{step}, func(r fault.Record) {
		x.out.faults = append(x.out.faults, r)
		x.env.History.RecordFault(r.Fault, r.What, r.From, r.To)
	})
}

// promote destroys the home site and promotes another. For three seeds in four, it first cuts the learners
// off until each workload has made a write that the promotion will lose.
func (x *recoveryRun) promote(ctx context.Context) error {
	x.faults, x.alive = nil, x.env.Learners()
	learners, voters := workload.Members(x.alive), x.c.members[:len(x.env.Voters())]
	limited, cancel := context.WithTimeout(ctx, recoverTime)
	defer cancel()
	if err := workload.AwaitLeaderContact(limited, learners); err != nil { // the promotion must not lose a recovery
		return err
	}
	var fromHome, fromEdges []fault.Pair
	if x.r.IntN(4) > 0 {
		for _, n := range learners {
			x.env.Exclude(ctx, n) // otherwise most clients would be waiting for these nodes
			fromHome = append(fromHome, pairs(voters, x.c.member(n.Name))...)
			fromEdges = append(fromEdges, pairs(x.c.edges(), x.c.member(n.Name))...)
		}
	}
	if err := errors.Join(x.c.Block(ctx, slices.Concat(fromHome, fromEdges)), x.env.AwaitWrites(ctx, workload.CrossedWrites...)); err != nil {
		return err
	}
	for !x.operator.TryLongLock(ctx, x.env.Voters()) {
		time.Sleep(time.Second)
		if limited.Err() != nil {
			return errors.New("cannot acquire a lock before the promotion")
		}
	}
	// The home site stays cut off, because its hosts would still deliver the data in their buffers.
	if err := errors.Join(x.c.kill(voters...), x.c.Block(ctx, fromHome)); err != nil {
		return err
	}
	for _, n := range learners {
		x.env.Include(n)
	}
	for _, n := range x.env.Voters() {
		x.env.Exclude(ctx, n)
	}
	err := x.operator.Promote(ctx, learners)
	x.operator.TryLongLock(ctx, learners) // the checker rejects a success while the first holder relies on the lock
	return err
}
