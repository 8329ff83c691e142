package clustertests

import (
	"math"
	"strings"
	"testing"
	"time"
)

// The test breaks the link between the leader and one follower. That follower must not depose the
// leader. Instead, the leader transfers leadership to the voter that can reach both.
func TestFailover_OneFaultyLinkMovesLeadershipOnce(t *testing.T) {
	l := newLab(t, voters)
	c := startCluster(t, voters, inLab(l))
	for name, cut := range map[string]func(leader, follower *node){
		"a firewall refuses one voter the leader": l.reject,
		"one voter does not hear the leader":      l.drop,
		"the leader does not hear one voter":      func(leader, follower *node) { l.drop(follower, leader) },
	} {
		old := c.waitLeader()
		one, two := without(c.nodes, old)[0], without(c.nodes, old)[1]
		term := c.terms(old)
		cut(old, one)
		c.wait(20*time.Second, name+": the third voter leads", func() bool { return c.waitLeader(old, two) == two })
		for _, n := range c.nodes {
			if w := put(n, "k", name, ""); !w.ok {
				t.Errorf("%s: a write at %s: %+v", name, n, w)
			}
		}
		if now := c.terms(c.nodes...); now != term+1 {
			t.Errorf("%s: the term went from %d to %d", name, term, now)
		}
		l.clearFilters()
		c.waitInSync(30 * time.Second)
	}

	leader := c.waitLeader()
	one, two := without(c.nodes, leader)[0], without(c.nodes, leader)[1]
	began := time.Now()
	term := c.terms(leader)
	l.drop(leader, one)
	l.drop(leader, two)
	c.wait(maxWriteGap, "who is heard by nobody is replaced", func() bool { return c.terms(one, two) > term })
	t.Logf("heard by nobody: replaced after %v", time.Since(began).Round(time.Millisecond))
	l.clearFilters()
}

func TestFailover_TriggeredByLinkLossButNotPacketLoss(t *testing.T) {
	l := newLab(t, voters)
	// hashicorp/raft logs at debug level why a leader steps down.
	c := startCluster(t, voters, inLab(l), withFlags("--log-level", "debug"))
	length := 5 * time.Second
	if *longFlag {
		length = 5 * time.Minute
	}
	// TCP retransmits a packet that was lost twice after 600 ms. Occasionally this happens on the
	// links to both followers at once, and the leader correctly steps down. Or it happens to several
	// probes of one link in a row, and the leader correctly transfers leadership. Any other election
	// is a bug, and so is one of these in every try.
	for try := 1; ; try++ {
		leader := c.waitLeader()
		stepDowns := func() int {
			log := lastLines(leader.log, math.MaxInt)
			return strings.Count(log, "failed to contact quorum") + strings.Count(log, "transferring leadership to a voter with better links")
		}
		term, before := c.terms(leader), stepDowns()
		for _, a := range c.nodes {
			for _, b := range without(c.nodes, a) {
				l.lose(a, b, 20)
			}
		}
		elected := eventually(length, func() bool { return c.terms(c.nodes...) != term })
		l.clearFilters()
		if !elected && stepDowns() == before {
			break
		}
		if stepDowns() == before || try == 4 {
			t.Fatalf("a fifth of the packets is lost, try %d: term %d of %s has ended", try, term, leader)
		}
		length = 5 * time.Second
		c.waitInSync(30 * time.Second)
	}

	leader := c.waitLeader()
	term, others := c.terms(leader), without(c.nodes, leader)
	l.unplug(leader, true)
	c.wait(maxWriteGap, "another leads", func() bool { return c.terms(others...) > term })
	if w := put(c.waitLeader(others...), "unplugged", "x", ""); !w.ok {
		t.Errorf("%+v", w)
	}
	l.unplug(leader, false)
}

// Learners behind lossy, high-latency links do not disturb the voters, and their clients' writes
// resume quickly when the leader dies.
func TestFailover_UnaffectedByDistantLearners(t *testing.T) {
	l := newLab(t, threeSites)
	l.join("home", "east", 200*time.Millisecond, 10)
	l.join("home", "west", 200*time.Millisecond, 10)
	c := startCluster(t, threeSites, inLab(l))
	c.noElection("learners are far away", 2*time.Second, 5*time.Minute, func() {})
	leader := c.waitLeader()
	term := c.terms(leader)
	began := time.Now()
	c.kill(leader)
	far := make(chan time.Duration)
	go func() {
		if w := put(c.node("e1"), "far", "x", ""); !w.ok {
			t.Errorf("at a learner: %+v", w)
		}
		far <- time.Since(began)
	}()
	if w := put(without(c.voters(), leader)[0], "near", "x", ""); !w.ok || time.Since(began) > maxWriteGap {
		t.Errorf("after %v: %+v", time.Since(began), w)
	}
	if took := <-far; took > maxWriteGap+3*time.Second {
		t.Errorf("a write at a learner took %v", took)
	} else {
		t.Logf("a write at a learner took %v", took.Round(time.Millisecond))
	}
	if now := c.terms(without(c.voters(), leader)...); now != term+1 {
		t.Errorf("it took %d elections", now-term)
	}
}
