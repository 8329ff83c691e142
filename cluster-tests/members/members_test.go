package members

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
)

// waitVoters waits until the given node reports exactly the named members as voters.
func waitVoters(c *harness.Cluster, asked *harness.Node, names ...string) {
	c.T.Helper()
	slices.Sort(names)
	c.Wait(20*time.Second, fmt.Sprintf("%v vote", names), func() bool {
		var voting []string
		for _, n := range c.Nodes {
			if s, ok := c.Server(asked, n.Name); ok && s.Voter {
				voting = append(voting, n.Name)
			}
		}
		slices.Sort(voting)
		return slices.Equal(voting, names)
	})
}

// With a spare, a cluster of three voters survives the loss of two voters, one after the other.
// When the two return, they become voters again and the spare is demoted.
func TestSpare_ReplacesDeadVoter(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, append(slices.Clone(harness.Voters), harness.Spec{Name: "s1", Site: "home", Home: true, Role: command.RoleSpare}, harness.Spec{Name: "e1", Site: "east", Home: false, Role: command.RoleLearner}))
	w := c.Load()
	defer w.Stop()
	c.SetAutopilot("--dead-server-time", "1s")
	w.AwaitWrites(100)
	e1, first := c.Node("e1"), c.WaitLeader()
	c.Kill(first)
	left := harness.Without(c.Voters(), first)
	waitVoters(c, e1, left[0].Name, left[1].Name, "s1")
	second := c.WaitLeader(c.Others(first)...)
	c.Kill(second)
	c.WaitLeader(c.Others(first, second)...)
	w.AwaitWrites(100)
	out, stderr, err := c.Run(20*time.Second, e1, "operator", "autopilot", "state")
	if err != nil || !strings.Contains(out, "report") || !strings.Contains(out, "spare") {
		t.Errorf("autopilot state: %v\n%s%s", err, out, stderr)
	}
	c.Start(first)
	c.Start(second)
	waitVoters(c, e1, "n1", "n2", "n3")
	w.AwaitWrites(100)
	w.Check()
}

// A voter first returns with the same ID at a new address, and then with a new ID under the same
// name. A learner returns after it was removed during its absence.
func TestMembers_RejoinAfterMoveWipeAndRemoval(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ThreeSites)
	leader := c.WaitLeader()
	n, e1, w1 := harness.Without(c.Voters(), leader)[0], c.Node("e1"), c.Node("w1")
	before, _ := c.Server(leader, n.Name)

	// The voter moves to a new address, given as a host name instead of an IP address.
	c.Kill(n, e1)
	c.SetAutopilot("--cleanup-dead-servers", "--learner-cleanup-time", "1s")
	n.Raft = harness.FreePort(t)
	_, port, err := net.SplitHostPort(n.Raft)
	if err != nil {
		t.Fatal(err)
	}
	address := net.JoinHostPort("localhost", port)
	n.Args = append(c.AgentArgs(n), "--advertise-raft", address)
	c.Start(n)
	c.WaitReady(n)
	c.Wait(20*time.Second, "all sites know the new address", func() bool {
		s, ok := c.Server(w1, n.Name)
		return ok && s.Address == address && s.ID == before.ID && s.Voter
	})
	c.WaitInSync(20*time.Second, leader, n)

	// The voter loses its disk.
	c.Kill(n)
	c.Wipe(n)
	c.Start(n)
	c.Wait(20*time.Second, n.Name+" votes as a new member", func() bool {
		s, ok := c.Server(leader, n.Name)
		return ok && s.ID != before.ID && s.Voter
	})
	c.Wait(20*time.Second, "leadership goes to "+n.Name, func() bool {
		_, _, err := c.Run(20*time.Second, w1, "operator", "transfer-leader", "--id", n.Name)
		return err == nil
	})
	if w := harness.Put(w1, "after/the-move", "v", ""); !w.OK {
		t.Errorf("put: %+v", w)
	}

	// The learner that was down has been removed, and rejoins.
	c.Wait(20*time.Second, "e1 is removed", func() bool { _, ok := c.Server(n, "e1"); return !ok })
	c.Start(e1)
	c.Wait(20*time.Second, "e1 is a member again", func() bool { _, ok := c.Server(n, "e1"); return ok })
	c.WaitInSync(20*time.Second, n, e1)
}
