package node_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/node"
)

// A request that reaches a new leader before it has applied the first command of its term waits on
// that leader. Rejecting the request would cost the sender a retry interval.
func TestNewLeader_HoldsRequestsUntilFirstCommandIsApplied(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, gates := gatedCluster(t, 0)
		c.healthy(c.leader())
		leader, f := c.leader(), c.followers()
		target, third := f[0], f[1]
		gates[target.name].close()
		if err := leader.n.Load().TransferLeader(c.timeoutContext(), target.name); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the new leader's state machine is held up", gates[target.name].holds)
		eventually(t, third.name+" knows the new leader", func() bool { return third.n.Load().Status().Leader == target.name })
		before := third.n.Load().Counts().IndexRequests
		const reads = 100
		ended := make(chan error, reads+1)
		ctx := c.timeoutContext()
		for range reads {
			go func() { _, err := third.n.Load().ReadIndex(ctx); ended <- err }()
		}
		go func() { _, err := third.put("k", "v"); ended <- err }()
		select {
		case err := <-ended:
			t.Errorf("answered before the term's first command was applied: %v", err)
		case <-time.After(400 * time.Millisecond):
		}
		gates[target.name].open()
		for range reads + 1 {
			if err := <-ended; err != nil {
				t.Error(err)
			}
		}
		// The first read sends a request at once, and the others share one or a few further
		// requests.
		if asked := third.n.Load().Counts().IndexRequests - before; asked > reads/10 {
			t.Errorf("the leader was asked %d times for %d reads", asked, reads)
		}
	})
}

// diverted is a transport that lets the test drop a TimeoutNow request or send it to another voter.
type diverted struct {
	node.Transport
	divert func(to raft.ServerID) (raft.ServerID, error)
}

func (d diverted) TimeoutNow(id raft.ServerID, _ raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	id, err := d.divert(id)
	if err != nil {
		return err
	}
	return d.Transport.TimeoutNow(id, raft.ServerAddress(id), args, resp)
}

// divertedCluster starts three voters whose TimeoutNow requests pass through divert. The voters
// have different priorities, but the hold-off is too long for that to cause a transfer.
func divertedCluster(t *testing.T, divert func(c *cluster, to raft.ServerID) (raft.ServerID, error)) *cluster {
	c := &cluster{t: t, members: map[string]*member{}}
	for i, m := range c.firstVoters() {
		m.cfg.LeaderPriority, m.cfg.LeaderHoldOff = i, time.Hour
		m.wrapTransport = func(tr node.Transport) node.Transport {
			return diverted{tr, func(to raft.ServerID) (raft.ServerID, error) { return divert(c, to) }}
		}
	}
	for _, m := range c.members {
		m.start()
	}
	for _, m := range c.members {
		m.waitJoined()
	}
	return c
}

// whileWriting writes through every member while do runs, and fails the test if a write fails.
func (c *cluster) whileWriting(do func()) {
	c.t.Helper()
	ctx, cancel := context.WithCancel(c.t.Context())
	var wg sync.WaitGroup
	for name, m := range c.members {
		wg.Go(func() {
			for ctx.Err() == nil {
				if _, err := m.put("writing/"+name, "v"+time.Now().String()); err != nil {
					c.t.Errorf("write at %s: %v", name, err)
					return
				}
				time.Sleep(time.Millisecond)
			}
		})
	}
	do()
	cancel()
	wg.Wait()
}

func TestTransferLeader_RetriesWithoutFailingWrites(t *testing.T) {
	simulated(t, func(t *testing.T) {
		var lost atomic.Int32
		c := divertedCluster(t, func(_ *cluster, to raft.ServerID) (raft.ServerID, error) {
			if lost.Add(1) <= 3 {
				return to, errors.New("declined")
			}
			return to, nil
		})
		leader := c.leader()
		c.healthy(leader)
		target := c.followers()[0]
		c.whileWriting(func() {
			if err := leader.n.Load().TransferLeader(c.timeoutContext(), target.name); err != nil {
				t.Error(err)
			}
		})
		if now := c.leader(); now != target || lost.Load() < 4 {
			t.Errorf("%s leads after %d tries, not %s", now.name, lost.Load(), target.name)
		}
	})
}

// A voter other than the target may win the election that a transfer starts.
func TestTransferLeader_ReachesTargetAfterAnotherVoterWins(t *testing.T) {
	simulated(t, func(t *testing.T) {
		var diverting atomic.Pointer[member]
		c := divertedCluster(t, func(_ *cluster, to raft.ServerID) (raft.ServerID, error) {
			if m := diverting.Swap(nil); m != nil {
				return raft.ServerID(m.id.ID), nil
			}
			return to, nil
		})
		leader := c.leader()
		c.healthy(leader)
		f := c.followers()
		diverting.Store(f[1])
		began := leader.n.Load().Status().Term
		if err := leader.n.Load().TransferLeader(c.timeoutContext(), f[0].name); err != nil {
			t.Fatal(err)
		}
		if now := c.leader(); now != f[0] || diverting.Load() != nil {
			t.Errorf("%s leads, not %s", now.name, f[0].name)
		}
		if now := c.leader().n.Load().Status().Term; now < began+2 {
			t.Errorf("term %d became %d: the other did not win", began, now)
		}
	})
}

func TestTransferLeader_FailsAndKeepsLeaderIfTargetNeverTakesOver(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	simulated(t, func(t *testing.T) {
		var refused atomic.Pointer[member]
		c := divertedCluster(t, func(_ *cluster, to raft.ServerID) (raft.ServerID, error) {
			if m := refused.Load(); m != nil && to == raft.ServerID(m.id.ID) {
				return to, errors.New("this voter is not to lead")
			}
			return to, nil
		})
		leader := c.leader()
		c.healthy(leader)
		refused.Store(slices.MaxFunc(c.followers(), func(a, b *member) int { return a.cfg.LeaderPriority - b.cfg.LeaderPriority }))
		c.whileWriting(func() {
			err := leader.n.Load().TransferLeader(c.timeoutContext(), refused.Load().name)
			if !errors.Is(err, command.ErrNoTarget) || !strings.Contains(err.Error(), "did not take over") {
				t.Error(err)
			}
		})
		if now := c.leader(); now != leader {
			t.Errorf("%s leads", now.name)
		}
		// StepDown may choose any voter, and skips the one that did not take over.
		c.healthy(leader)
		if err := leader.n.Load().StepDown(c.timeoutContext()); err != nil {
			t.Error(err)
		}
		if now := c.leader(); now == leader || now == refused.Load() {
			t.Errorf("%s leads", now.name)
		}
	})
}

func TestTransferLeader_ConcurrentRequestsAllSucceed(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		c.healthy(c.leader())
		c.whileWriting(func() {
			var wg sync.WaitGroup
			for _, m := range c.members {
				wg.Go(func() {
					if err := m.n.Load().TransferLeader(c.timeoutContext(), ""); err != nil {
						t.Errorf("asked at %s: %v", m.name, err)
					}
				})
			}
			wg.Wait()
		})
		c.leader()
	})
}

// holdOff is the Config.LeaderHoldOff of the clusters in the tests below.
const holdOff = 400 * time.Millisecond

// ranked starts a cluster whose voters have the given leader priorities, by name.
func ranked(t *testing.T, priorities map[string]int) *cluster {
	return newCluster(t, func(cfg *node.Config) {
		cfg.LeaderPriority, cfg.LeaderHoldOff = priorities[cfg.Self.Name], holdOff
	})
}

func TestLeaderPriority_HighestPriorityLeadsAfterHoldOff(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		c := ranked(t, map[string]int{"n2": 5, "n3": 50})
		n3 := c.members["n3"]
		leads := func(name string) func() bool { return func() bool { return c.leader().name == name } }
		c.whileWriting(func() { eventually(t, "n3 leads", leads("n3")) })
		n3.stop()
		eventually(t, "n2 leads, which comes next", leads("n2"))
		back := time.Now()
		n3.start()
		eventually(t, "n3 leads again", leads("n3"))
		if waited := time.Since(back); waited < holdOff {
			t.Errorf("n3 was given leadership after %v", waited)
		}
		// Leadership stays with n3.
		term := n3.n.Load().Status().Term
		time.Sleep(3 * holdOff)
		if now := c.leader(); now != n3 || n3.n.Load().Status().Term != term {
			t.Errorf("%s leads in term %d, after n3 in term %d", now.name, n3.n.Load().Status().Term, term)
		}
	})
}

// A node that is stopping may need longer than the hold-off to finish its requests.
func TestLeaderPriority_LeavingVoterDoesNotRegainLeadership(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := ranked(t, map[string]int{"n3": 50})
		n3 := c.members["n3"]
		eventually(t, "n3 leads", func() bool { return c.leader() == n3 })
		c.healthy(n3)
		if err := n3.n.Load().Leave(c.timeoutContext()); err != nil {
			t.Fatal(err)
		}
		for until := time.Now().Add(5 * holdOff); time.Now().Before(until); time.Sleep(10 * time.Millisecond) {
			if n3.n.Load().Raft().State() == raft.Leader {
				t.Fatal("n3 leads again")
			}
		}
		c.whileWriting(func() { c.leader() })
	})
}

func TestLeaderPriority_EqualPrioritiesCauseNoTransfer(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := ranked(t, map[string]int{"n1": 7, "n2": 7, "n3": 7})
		leader := c.leader()
		c.healthy(leader)
		term := leader.n.Load().Status().Term
		time.Sleep(3 * holdOff)
		if now := c.leader(); now != leader || now.n.Load().Status().Term != term {
			t.Errorf("%s leads", now.name)
		}
	})
}
