package node_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/node"
)

func TestClaim_GrantsOneHolderAndPrefersLearners(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		c.add("e1", "east", command.RoleLearner)
		c.add("w1", "west", command.RoleLearner)
		ask := func(want string, names ...string) {
			t.Helper()
			var holders []string
			for range 12 {
				holders = nil
				for _, name := range names {
					if held, err := c.members[name].n.Load().Claim(t.Context(), "work", []byte(name)); err != nil {
						t.Fatal(err)
					} else if held {
						holders = append(holders, name)
					}
				}
				time.Sleep(time.Second) // in virtual time
			}
			all, err := c.members["w1"].n.Load().TaskLeases(t.Context())
			if err != nil || !slices.Equal(holders, []string{want}) || len(all) != 1 || all[0].Node != want || string(all[0].Report) != want {
				t.Fatalf("of %v: %v hold it, not %s; the leader says %+v, %v", names, holders, want, all, err)
			}
		}
		ask("n1", "n1")
		ask("e1", "n1", "e1", "w1")
		if err := c.leader().n.Load().StepDown(t.Context()); err != nil {
			t.Fatal(err)
		}
		ask("e1", "w1", "n1", "e1")
		ask("w1", "n1", "w1")
		ask("n2", "n2")
		ask("n2", "w1", "n2") // w1 has lost this lease before
	})
}

// partialHistory is a state that reports its history to start at the given revision.
type partialHistory struct {
	node.State
	from *atomic.Uint64
}

func (p partialHistory) HistoryFrom() uint64 { return p.from.Load() }

func TestClaim_LeavesTasksToOthersWhileLearnerLacksHistory(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		e := c.add("e1", "east", command.RoleLearner)
		var from atomic.Uint64
		e.stop()
		e.wrapState = func(s node.State) node.State { return partialHistory{s, &from} }
		e.start()
		for _, lacks := range []uint64{1, 0, 1} {
			from.Store(lacks)
			var learner, voter bool
			for range 12 {
				learner, _ = e.n.Load().Claim(t.Context(), "work", nil)
				voter, _ = c.leader().n.Load().Claim(t.Context(), "work", nil)
				time.Sleep(time.Second) // in virtual time
			}
			if learner == voter || learner != (lacks == 0) {
				t.Fatalf("with history from %d, the learner holds the lease: %v; the voter: %v", lacks, learner, voter)
			}
		}
	})
}
