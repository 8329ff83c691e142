package clustertests

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// server returns the entry for the named member in /v1/sites on the given node. It returns false if
// that node does not respond or knows no such member.
func (c *cluster) server(asked *node, name string) (command.Server, bool) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	status, body, err := get(ctx, asked, "/v1/sites")
	var sites []command.Site
	if err != nil || status != http.StatusOK || json.Unmarshal(body, &sites) != nil {
		return command.Server{}, false
	}
	for _, site := range sites {
		for _, s := range site.Servers {
			if s.Name == name {
				return s, true
			}
		}
	}
	return command.Server{}, false
}

// waitVoters waits until the given node reports exactly the named members as voters.
func (c *cluster) waitVoters(asked *node, names ...string) {
	c.t.Helper()
	slices.Sort(names)
	c.wait(20*time.Second, fmt.Sprintf("%v vote", names), func() bool {
		var voting []string
		for _, n := range c.nodes {
			if s, ok := c.server(asked, n.name); ok && s.Voter {
				voting = append(voting, n.name)
			}
		}
		slices.Sort(voting)
		return slices.Equal(voting, names)
	})
}

// setAutopilot changes the autopilot configuration through the CLI.
func (c *cluster) setAutopilot(args ...string) {
	c.t.Helper()
	if _, stderr, err := c.run(20*time.Second, c.node("n1"), append([]string{"operator", "autopilot", "set-config"}, args...)...); err != nil {
		c.t.Fatalf("set-config %q: %v\n%s", args, err, stderr)
	}
}

// With a spare, a cluster of three voters survives the loss of two voters, one after the other.
// When the two return, they become voters again and the spare is demoted.
func TestSpare_ReplacesDeadVoter(t *testing.T) {
	t.Parallel()
	c := startCluster(t, append(slices.Clone(voters), spec{"s1", "home", true, command.RoleSpare}, spec{"e1", "east", false, command.RoleLearner}))
	w := c.load()
	defer w.stop()
	c.setAutopilot("--dead-server-time", "1s")
	w.awaitWrites(100)
	e1, first := c.node("e1"), c.waitLeader()
	c.kill(first)
	left := without(c.voters(), first)
	c.waitVoters(e1, left[0].name, left[1].name, "s1")
	second := c.waitLeader(c.others(first)...)
	c.kill(second)
	c.waitLeader(c.others(first, second)...)
	w.awaitWrites(100)
	out, stderr, err := c.run(20*time.Second, e1, "operator", "autopilot", "state")
	if err != nil || !strings.Contains(out, "report") || !strings.Contains(out, "spare") {
		t.Errorf("autopilot state: %v\n%s%s", err, out, stderr)
	}
	c.start(first)
	c.start(second)
	c.waitVoters(e1, "n1", "n2", "n3")
	w.awaitWrites(100)
	w.check()
}

// A voter first returns with the same ID at a new address, and then with a new ID under the same
// name. A learner returns after it was removed during its absence.
func TestMembers_RejoinAfterMoveWipeAndRemoval(t *testing.T) {
	t.Parallel()
	c := startCluster(t, threeSites)
	leader := c.waitLeader()
	n, e1, w1 := without(c.voters(), leader)[0], c.node("e1"), c.node("w1")
	before, _ := c.server(leader, n.name)

	// The voter moves to a new address, given as a host name instead of an IP address.
	c.kill(n, e1)
	c.setAutopilot("--cleanup-dead-servers", "--learner-cleanup-time", "1s")
	n.raft = freePort(t)
	_, port, err := net.SplitHostPort(n.raft)
	if err != nil {
		t.Fatal(err)
	}
	address := net.JoinHostPort("localhost", port)
	n.args = append(c.agentArgs(n), "--advertise-raft", address)
	c.start(n)
	c.waitReady(n)
	c.wait(20*time.Second, "all sites know the new address", func() bool {
		s, ok := c.server(w1, n.name)
		return ok && s.Address == address && s.ID == before.ID && s.Voter
	})
	c.waitInSync(20*time.Second, leader, n)

	// The voter loses its disk.
	c.kill(n)
	c.wipe(n)
	c.start(n)
	c.wait(20*time.Second, n.name+" votes as a new member", func() bool {
		s, ok := c.server(leader, n.name)
		return ok && s.ID != before.ID && s.Voter
	})
	c.wait(20*time.Second, "leadership goes to "+n.name, func() bool {
		_, _, err := c.run(20*time.Second, w1, "operator", "transfer-leader", "--id", n.name)
		return err == nil
	})
	if w := put(w1, "after/the-move", "v", ""); !w.ok {
		t.Errorf("put: %+v", w)
	}

	// The learner that was down has been removed, and rejoins.
	c.wait(20*time.Second, "e1 is removed", func() bool { _, ok := c.server(n, "e1"); return !ok })
	c.start(e1)
	c.wait(20*time.Second, "e1 is a member again", func() bool { _, ok := c.server(n, "e1"); return ok })
	c.waitInSync(20*time.Second, n, e1)
}
