package clustertests

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
)

// Scenarios in which a node may still believe that it is the leader while another leader accepts
// writes.
var (
	pausedLeader = scenario{"leader paused for longer than its lease: when it wakes it answers nothing stale to those who wait for it", frozenLeader((*cluster).pause, 200)}

	leaderAndLearner = scenario{"leader paused and cut off together with a learner: neither answers anything stale to those who wait", func(c *cluster, w *traffic) {
		// The learner responds to the old leader's heartbeats, and VerifyLeader in hashicorp/raft
		// counts that response as if it came from a voter.
		leader, e1 := c.waitLeader(), c.node("e1")
		c.split(leader, e1)
		c.pause(leader)
		c.waitLeader(without(c.voters(), leader)...)
		w.awaitWrites(200)
		there, beside := w.readBurst(leader), w.readBurst(e1)
		w.awaitWrites(50)
		// The old leader resumes while it is still partitioned, with reads already waiting.
		c.resume(leader)
		w.awaitWrites(200)
		c.heal()
		there()
		beside()
		w.awaitReads(e1, 20)
	}}

	leadershipTransferred = scenario{"leadership handed from voter to voter: no read is stale, no write fails, reads share their questions", func(c *cluster, w *traffic) {
		const name = "holdfast_read_index_requests_total"
		e1 := c.node("e1")
		asked, read := c.metric(e1, name), 0
		for i := range 6 {
			target := without(c.voters(), c.waitLeader())[i%2]
			var crowds []func()
			for _, n := range c.nodes {
				crowds = append(crowds, w.readBurst(n))
			}
			read += burstSize
			c.transfer(c.nodes[i%len(c.nodes)], target)
			for _, answered := range crowds {
				answered()
			}
		}
		asked = c.metric(e1, name) - asked
		c.t.Logf("%d reads and more at e1 took %.0f questions to the leader", read, asked)
		w.mu.Lock()
		defer w.mu.Unlock()
		for n, lost := range w.lost {
			c.t.Errorf("%d writes at %s failed, the first with: %s", len(lost), n, lost[0])
		}
	}}
)

// frozenLeader returns a disturbance that freezes the leader until another leader has acknowledged
// the given number of writes. It sends reads to the frozen node before resuming it.
func frozenLeader(freeze func(*cluster, *node), writes int64) func(*cluster, *traffic) {
	return func(c *cluster, w *traffic) {
		leader := c.waitLeader()
		freeze(c, leader)
		c.waitLeader(without(c.voters(), leader)...)
		w.awaitWrites(writes)
		answered := w.readBurst(leader)
		w.awaitWrites(writes / 4)
		c.resume(leader)
		answered()
		w.awaitReads(leader, 20)
	}
}

// burstSize is the number of concurrent reads in a burst.
const burstSize = 24

// readBurst sends many concurrent reads to one node: consistent reads and, if the node is a voter,
// default reads. The returned function waits for all responses.
func (t *traffic) readBurst(n *node) (answered func()) {
	reads := make([]workload.Read, burstSize)
	for i := range reads {
		reads[i].Mode = workload.Consistent
		if i%3 == 2 && !n.learner() {
			reads[i].Mode = workload.Default
		}
	}
	return t.register.Crowd(context.Background(), t.env, t.node(n), reads...)
}

func TestConsistentReads_NeverStaleAcrossLeaderChanges(t *testing.T) {
	t.Parallel()
	for _, s := range []scenario{leaderAndLearner, leadershipTransferred} {
		t.Run(s.promise, func(t *testing.T) {
			c := startCluster(t, threeSites)
			w := c.load()
			defer w.stop()
			w.awaitWrites(100)
			s.disturb(c, w)
			w.check()
		})
	}
}

// pauseLearnerAndLeader repeatedly pauses a learner, and every other time the leader too, while the
// learner's read index requests are in flight.
func pauseLearnerAndLeader(c *cluster, w *traffic) {
	e1 := c.node("e1")
	var over atomic.Bool
	var asking sync.WaitGroup
	defer func() { over.Store(true); asking.Wait() }()
	for range 4 {
		asking.Go(func() {
			for !over.Load() {
				_, _ = read(e1, "none", "consistent")
			}
		})
	}
	for i := range 4 {
		leader := c.waitLeader()
		c.pause(e1)
		if i%2 == 1 {
			c.pause(leader)
		}
		// The pause is part of the fault. It does not wait for a condition.
		time.Sleep(time.Duration(300+300*i) * time.Millisecond)
		w.awaitWrites(30)
		reads := w.staleReadBurst(e1)
		c.resume(e1)
		reads()
		if i%2 == 1 {
			c.resume(leader)
		}
		w.awaitReads(e1, 30)
	}
}

// staleReadBurst sends many concurrent stale reads to one node, some of them with max_stale. The
// returned function waits for all responses.
func (t *traffic) staleReadBurst(n *node) (answered func()) {
	reads := make([]workload.Read, burstSize)
	for i := range reads {
		reads[i].Mode = workload.Stale
		if i%3 == 0 {
			reads[i].MaxStale = 200 * time.Millisecond
		}
	}
	return t.register.Crowd(context.Background(), t.env, t.node(n), reads...)
}

// Every test under load checks the staleness that replicas report. This test targets it by pausing
// and partitioning a learner while clients read with max_stale.
func TestStaleReads_RespectReportedAndRequestedStaleness(t *testing.T) {
	t.Parallel()
	c := startCluster(t, threeSites)
	w := c.load()
	defer w.stop()
	w.awaitWrites(100)
	pauseLearnerAndLeader(c, w)
	c.cutOff("east")
	w.awaitWrites(100)
	crowd := w.staleReadBurst(c.node("e1"))
	c.heal()
	crowd()
	w.awaitReads(c.node("e1"), 30)
	w.check()
	bounded := 0
	for _, o := range w.env.History.Ops(w.register.Name()) {
		if read, ok := o.In.(workload.Read); ok && read.MaxStale > 0 && o.Outcome == history.Decided {
			bounded++
		}
	}
	if bounded < 100 {
		t.Errorf("%d bounded reads were answered", bounded)
	}
}
