package node_test

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node"
)

// longTimeoutCluster starts three voters with such long timeouts that, within a test, no request to
// a silent leader times out and no periodic message announces a commit.
func longTimeoutCluster(t *testing.T) *cluster {
	c := &cluster{t: t, members: map[string]*member{}}
	for _, m := range c.firstVoters() {
		m.probe, m.deadAfter = time.Hour, time.Hour
		m.edit = func(cfg *node.Config) {
			cfg.CommitInterval, cfg.RoundTimeout, cfg.Wait = time.Hour, 15*time.Second, 15*time.Second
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

// A follower has a request in flight when the leader goes silent, and no client writes at the new
// leader. Learning of the new leader must be enough for the request to complete.
func TestRouter_RedirectsRequestFromSilentLeaderToSuccessor(t *testing.T) {
	for what, request := range map[string]func(*member) error{
		"a write": func(m *member) error { _, err := m.put("b", "2"); return err },
		"a read": func(m *member) error {
			_, err := m.read("a", command.ReadOptions{Mode: command.ReadConsistent})
			return err
		},
	} {
		t.Run(what, func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				for range 5 {
					if waitedForASilentLeader(t, request) {
						return
					}
				}
				t.Fatal("it was the one asked that came to lead, each time: this shows nothing")
			})
		})
	}
}

// waitedForASilentLeader cuts off the leader and sends a request through a follower. It returns
// false if that follower became the leader, in which case the attempt proves nothing.
func waitedForASilentLeader(t *testing.T, request func(*member) error) (shown bool) {
	c := longTimeoutCluster(t)
	leader, followers := c.leader(), c.followers()
	leader.mustPut("a", "1")
	next, m := followers[0], followers[1] // with equal logs, the lowest ID is elected
	for _, f := range followers {
		if _, err := f.read("a", command.ReadOptions{Mode: command.ReadConsistent}); err != nil {
			t.Fatal(err) // the read also opens the connection
		}
	}
	leader.cutFrom(followers...)
	began := time.Now()
	if err := request(m); err != nil {
		t.Errorf("at %s: %v", m.name, err)
	}
	took := time.Since(began)
	if next.n.Load().Raft().State() != raft.Leader {
		leader.heal()
		return false
	}
	if took > 5*time.Second {
		t.Errorf("it took %v", took)
	}
	leader.heal()
	return true
}
