//go:build linux

package store

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/faultfs"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// runWithFault runs a scenario on a disk with a fault. It checks the resulting files both after a
// power loss and after the disk has recovered. It returns false if no operation hit the fault.
func runWithFault(t *testing.T, l *scenario, facts []durableFacts, fault faultfs.Fault, seed uint64) (met bool) {
	disk := faultfs.Mount(t)
	disk.Fail(fault)
	n := &testNode{t: t, scenario: l, path: disk.Path()}
	if fault.Err == syscall.ENOSPC {
		n.free = disk.Heal
	}
	steps, err := n.run(nil)
	closed := n.close()
	what := disk.Met()
	defer func() {
		if t.Failed() {
			t.Fatalf("%+v met operation %s\nafter %d steps: %v\nclose: %v", fault, what, steps, err, closed)
		}
	}()
	if what == "" {
		if err != nil {
			t.Error("a life on a good disk has failed")
		}
		return false
	}
	disk.Heal()
	before, after := facts[steps], facts[min(steps+1, len(facts)-1)]
	for _, seed := range []uint64{0, seed} {
		left := disk.Crash(-1, seed)
		l.want(t, left.Path(), before, after)
		left.Close()
	}
	l.want(t, disk.Path(), before, after)
	disk.Close()
	return true
}

// Whichever operation fails, the node must report or tolerate the failure without panicking, and
// the next start must find all acknowledged data.
func TestIOFault_LosesNoDurableData(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	seed := seed.Value()
	for _, c := range []struct {
		name  string
		life  *scenario
		most  int
		fault faultfs.Fault
	}{
		{"one operation fails", fullScenario(), 60, faultfs.Fault{}},
		{"one write is torn", fullScenario(), 20, faultfs.Fault{Torn: 3}},
		{"the disk dies", fullScenario(), 12, faultfs.Fault{Forever: true}},
		{"the disk is full for a moment", fullScenario(), 4, faultfs.Fault{Err: syscall.ENOSPC}},
		{"the disk is full", fullScenario(), 4, faultfs.Fault{Err: syscall.ENOSPC, Forever: true}},
		{"one operation of a large flush fails", largeScenario(), 8, faultfs.Fault{}},
		{"one operation of a new learner fails", newLearnerScenario(), 20, faultfs.Fault{}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			r := rand.New(rand.NewPCG(seed, 1))
			last := record(t, c.life).disk.Ops() + 3 // the number of operations varies slightly
			facts, met := c.life.facts(), 0
			for _, op := range someOf(r, 1, last, c.most) {
				fault := c.fault
				fault.At = op
				if runWithFault(t, c.life, facts, fault, seed+uint64(op)) {
					met++
				}
			}
			if met == 0 {
				t.Error("no operation met the fault")
			}
		})
	}
}

// A node with a full disk waits for space, but not during shutdown.
func TestIOFault_FullDiskDoesNotBlockClose(t *testing.T) {
	disk := faultfs.Mount(t)
	n := &testNode{t: t, scenario: fullScenario(), path: disk.Path()}
	for _, s := range []step{start(raftlog.WAL), apply(10)} {
		if err := s.do(n); err != nil {
			t.Fatal(err)
		}
	}
	disk.Fail(faultfs.Fault{At: disk.Ops() + 1, Forever: true, Err: syscall.ENOSPC})
	flushed := make(chan error, 1)
	go func() { flushed <- n.state.Flush(context.Background()) }()
	eventually(t, "a write found no space", func() bool { return disk.Met() != "" })
	if err := n.close(); !errors.Is(err, errUnflushed) && !t.Failed() {
		t.Error("close: ", err)
	}
	if err := <-flushed; !errors.Is(err, command.ErrStopping) {
		t.Error("flush: ", err)
	}
}

// A first start that was interrupted by a full disk or a power loss must not prevent the next
// start.
func TestIOFault_InterruptedFirstStartIsRetried(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	l := newScenario(crashEntry, start(raftlog.WAL), stop())
	rec := record(t, l)
	for op := range rec.ops[1] {
		met := faultfs.Fault{At: op + 1, Torn: 3, Err: syscall.ENOSPC}
		t.Run(fmt.Sprint("operation ", op+1), func(t *testing.T) {
			runWithFault(t, l, rec.facts, met, uint64(op+1))
			for _, seed := range []uint64{0, seed.Value(), seed.Value() + 1} {
				rec.losePower(t, op+1, seed)
			}
		})
	}
}
