package failover

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// The test breaks the link between the leader and one follower. That follower must not depose the
// leader. Instead, the leader transfers leadership to the voter that can reach both.
func TestFailover_OneFaultyLinkMovesLeadershipOnce(t *testing.T) {
	long.LeaveToSoak(t)
	l := harness.NewLab(t, harness.Voters)
	c := harness.StartCluster(t, harness.Voters, harness.InLab(l))
	for name, cut := range map[string]func(leader, follower *harness.Node){
		"a firewall refuses one voter the leader": l.Reject,
		"one voter does not hear the leader":      l.Drop,
		"the leader does not hear one voter":      func(leader, follower *harness.Node) { l.Drop(follower, leader) },
	} {
		old := c.WaitLeader()
		one, two := harness.Without(c.Nodes, old)[0], harness.Without(c.Nodes, old)[1]
		term := terms(c, old)
		cut(old, one)
		c.Wait(20*time.Second, name+": the third voter leads", func() bool { return c.WaitLeader(old, two) == two })
		for _, n := range c.Nodes {
			if w := harness.Put(n, "k", name, ""); !w.OK {
				t.Errorf("%s: a write at %s: %+v", name, n, w)
			}
		}
		if now := terms(c, c.Nodes...); now != term+1 {
			t.Errorf("%s: the term went from %d to %d", name, term, now)
		}
		l.ClearFilters()
		c.WaitInSync(30 * time.Second)
	}

	leader := c.WaitLeader()
	one, two := harness.Without(c.Nodes, leader)[0], harness.Without(c.Nodes, leader)[1]
	began := time.Now()
	term := terms(c, leader)
	l.Drop(leader, one)
	l.Drop(leader, two)
	c.Wait(30*time.Second, "who is heard by nobody is replaced", func() bool { return terms(c, one, two) > term })
	t.Logf("heard by nobody: replaced after %v", time.Since(began).Round(time.Millisecond))
	l.ClearFilters()
}

func TestFailover_TriggeredByLinkLossButNotPacketLoss(t *testing.T) {
	l := harness.NewLab(t, harness.Voters)
	// hashicorp/raft logs at debug level why a leader steps down.
	c := harness.StartCluster(t, harness.Voters, harness.InLab(l), harness.WithFlags("--log-level", "debug"))
	length := 5 * time.Second
	if long.Soaking() {
		length = 5 * time.Minute
	}
	// TCP retransmits a packet that was lost twice after 600 ms. Occasionally this happens on the
	// links to both followers at once, and the leader correctly steps down. Or it happens to several
	// probes of one link in a row, and the leader correctly transfers leadership. Any other election
	// is a bug.
	leader := c.WaitLeader()
	stepDowns := func() int {
		log := harness.LastLines(leader.Log, math.MaxInt)
		return strings.Count(log, "failed to contact quorum") + strings.Count(log, "transferring leadership to a voter with better links")
	}
	term, before := terms(c, leader), stepDowns()
	for _, a := range c.Nodes {
		for _, b := range harness.Without(c.Nodes, a) {
			l.Lose(a, b, 20)
		}
	}
	elected := harness.Eventually(length, func() bool { return terms(c, c.Nodes...) != term })
	l.ClearFilters()
	if elected && stepDowns() == before {
		t.Fatalf("with a fifth of the packets lost, the followers ended term %d of %s", term, leader)
	}
	c.WaitInSync(30 * time.Second)

	leader = c.WaitLeader()
	term, others := terms(c, leader), harness.Without(c.Nodes, leader)
	l.Unplug(leader, true)
	c.Wait(30*time.Second, "another leads", func() bool { return terms(c, others...) > term })
	if w := harness.Put(c.WaitLeader(others...), "unplugged", "x", ""); !w.OK {
		t.Errorf("%+v", w)
	}
	l.Unplug(leader, false)
}

// Learners behind lossy, high-latency links do not disturb the voters, and their clients' writes
// resume when the leader dies.
func TestFailover_UnaffectedByDistantLearners(t *testing.T) {
	long.LeaveToSoak(t)
	l := harness.NewLab(t, harness.ThreeSites)
	l.Join("home", "east", 200*time.Millisecond, 10)
	l.Join("home", "west", 200*time.Millisecond, 10)
	c := harness.StartCluster(t, harness.ThreeSites, harness.InLab(l))
	noElection(c, "learners are far away", 2*time.Second, 5*time.Minute, func() {})
	leader := c.WaitLeader()
	term := terms(c, leader)
	c.Kill(leader)
	for _, n := range []*harness.Node{c.Node("e1"), harness.Without(c.Voters(), leader)[0]} {
		if w := harness.Put(n, "k", n.Name, ""); !w.OK {
			t.Errorf("a write at %s: %+v", n, w)
		}
	}
	if now := terms(c, harness.Without(c.Voters(), leader)...); now != term+1 {
		t.Errorf("it took %d elections", now-term)
	}
}
