package failover

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

var scenarios = []harness.Scenario{
	{Promise: "without any fault, everything holds", Disturb: func(c *harness.Cluster, w *harness.Traffic) {
		w.AwaitWrites(500)
	}},
	{Promise: "leader killed: another leads, nothing acknowledged is lost", Disturb: func(c *harness.Cluster, w *harness.Traffic) {
		leader := c.WaitLeader()
		c.Kill(leader)
		killed := time.Now()
		w.AwaitWrites(1)
		c.T.Logf("first write acknowledged %v after the kill", time.Since(killed).Round(time.Millisecond))
		w.AwaitWrites(200)
		c.Start(leader)
		c.WaitReady(leader)
		w.AwaitWrites(100)
	}},
	{Promise: "leader stopped: it hands over, and no request at another node fails", Disturb: func(c *harness.Cluster, w *harness.Traffic) {
		leader := c.WaitLeader()
		w.Leave(leader)
		w.Mu.Lock()
		clear(w.Lost)
		w.Mu.Unlock()
		c.Stop(leader)
		w.AwaitWrites(200)
		w.Mu.Lock()
		for _, n := range c.Others(leader) {
			if lost := w.Lost[n.Name]; len(lost) > 0 {
				c.T.Errorf("%d writes at %s failed during the handover, the first with: %s", len(lost), n, lost[0])
			}
		}
		w.Mu.Unlock()
		w.Env.Include(w.Node(leader))
		c.Start(leader)
		c.WaitReady(leader)
	}},
	harness.PausedLeader,
	{Promise: "leader cut off: another leads, the old one refuses what it cannot promise", Disturb: func(c *harness.Cluster, w *harness.Traffic) {
		leader := c.WaitLeader()
		c.CutOff("node:" + leader.Name)
		c.WaitLeader(harness.Without(c.Voters(), leader)...)
		w.AwaitWrites(200)
		c.Wait(30*time.Second, leader.Name+" knows that it leads no longer", func() bool { s, ok := leader.Status(); return ok && s.Mode != "leader" })
		harness.CheckIsolated(c, leader)
		c.Heal()
		c.Wait(15*time.Second, leader.Name+" answers consistent reads again", func() bool {
			a, err := harness.Read(leader, "none", "consistent")
			return err == nil && a.Status == http.StatusNotFound
		})
		w.AwaitReads(leader, 20)
	}},
	{Promise: "remote site cut off: it goes on serving, home goes on writing, it rejoins by itself", Disturb: func(c *harness.Cluster, w *harness.Traffic) {
		e1 := c.Node("e1")
		c.CutOff("east")
		c.Wait(15*time.Second, "e1 says that it is cut off", func() bool { s, ok := e1.Status(); return ok && s.Status == "cut-off" })
		w.AwaitWrites(200)
		w.AwaitReads(e1, 50)
		before, _ := e1.Status()
		harness.CheckIsolated(c, e1)
		w.AwaitWrites(50)
		if after, _ := e1.Status(); after.Applied != before.Applied || after.Staleness <= before.Staleness {
			c.T.Errorf("while cut off e1 went from revision %d, staleness %d ms to revision %d, staleness %d ms", before.Applied, before.Staleness, after.Applied, after.Staleness)
		}
		c.Heal()
		c.Wait(30*time.Second, "e1 is caught up again", func() bool { s, ok := e1.Status(); return ok && s.Status == "level" && s.Applied > before.Applied })
		w.AwaitReads(e1, 50)
	}},
	{Promise: "home cut off from all other sites: both go on with what they may", Disturb: func(c *harness.Cluster, w *harness.Traffic) {
		c.CutOff("home")
		for _, n := range c.Learners() {
			c.Wait(15*time.Second, n.Name+" says that it is cut off", func() bool { s, ok := n.Status(); return ok && s.Status == "cut-off" })
		}
		w.AwaitWrites(200)
		for _, n := range c.Learners() {
			w.AwaitReads(n, 50)
			harness.CheckIsolated(c, n)
		}
		c.Heal()
	}},
	{Promise: "majority of the voters killed: nothing is acknowledged, local reads go on", Disturb: func(c *harness.Cluster, w *harness.Traffic) {
		leader := c.WaitLeader()
		follower := harness.Without(c.Voters(), leader)[0]
		c.Kill(leader, follower)
		for _, n := range c.Learners() {
			w.AwaitReads(n, 50)
		}
		for _, n := range harness.Without(c.Nodes, leader, follower) {
			harness.CheckIsolated(c, n)
		}
		c.Start(follower)
		w.AwaitWrites(200)
		c.Start(leader)
		c.WaitReady(leader)
	}},
	{Promise: "each node killed in turn", Disturb: func(c *harness.Cluster, w *harness.Traffic) {
		for _, n := range c.Nodes {
			c.Kill(n)
			w.AwaitWrites(80)
			c.Start(n)
			c.WaitReady(n)
			w.AwaitWrites(40)
		}
	}},
	{Promise: "all nodes killed at once: everything acknowledged is there again", Disturb: func(c *harness.Cluster, w *harness.Traffic) {
		for range 2 {
			c.Kill(c.Nodes...)
			for _, n := range c.Nodes {
				c.Start(n)
			}
			for _, n := range c.Nodes {
				c.WaitReady(n)
			}
			w.AwaitWrites(200)
		}
	}},
	{Promise: "a learner killed over and over while it catches up", Disturb: func(c *harness.Cluster, w *harness.Traffic) {
		w1 := c.Node("w1")
		for range 4 {
			c.Kill(w1)
			w.AwaitWrites(100)
			c.Start(w1)
			c.WaitReady(w1)
		}
		w.AwaitReads(w1, 20)
	}},
}

func TestThreeSites_SurviveFaultsUnderLoad(t *testing.T) {
	t.Parallel()
	for i, s := range scenarios {
		harness.OnLogStores(t, i, s.Promise, func(t *testing.T, logStore harness.Option) {
			t.Parallel()
			c := harness.StartCluster(t, harness.ThreeSites, logStore)
			w := c.Load()
			defer w.Stop()
			w.AwaitWrites(200)
			s.Disturb(c, w)
			w.Check()
		})
	}
}

// A node can switch log stores across a restart. The log is migrated, and no vote or entry is lost.
func TestLogStore_CanBeSwitchedAcrossRestart(t *testing.T) {
	long.LeaveToSoak(t)
	t.Parallel()
	c := harness.StartCluster(t, harness.ThreeSites, harness.WithLogStore("wal"))
	w := c.Load()
	defer w.Stop()
	w.AwaitWrites(300)
	for _, n := range c.Nodes {
		c.Stop(n)
		i := slices.Index(n.Args, "wal")
		n.Args[i] = "boltdb"
		c.Start(n)
		c.WaitReady(n)
		w.AwaitWrites(50)
	}
	w.Check()
}

// A learner that has lost its disk rejoins with an empty data directory and receives the full
// state.
func TestLearner_RejoinsWithEmptyDisk(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ThreeSites)
	w := c.Load()
	defer w.Stop()
	w.AwaitWrites(300)
	e1 := c.Node("e1")
	c.Kill(e1)
	c.Wipe(e1)
	w.AwaitWrites(100)
	c.Start(e1)
	c.WaitReady(e1)
	w.AwaitReads(e1, 20)
	if s, ok := e1.Status(); !ok || s.Mode != string(command.RoleLearner) {
		t.Errorf("e1 came back as %q", s.Mode)
	}
	// The new replica is at least as recent as the leader was when the learner rejoined, so the
	// checkers can also compare its reads with those of the lost replica.
	w.Check()
}
