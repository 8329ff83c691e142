package node_test

import (
	"errors"
	"regexp"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// writeFailsWith checks that a write at m fails for lack of a leader, with a message that matches
// pattern.
func (m *member) writeFailsWith(t *testing.T, pattern string) {
	t.Helper()
	_, err := m.put("k", "v")
	if !errors.Is(err, command.ErrNoLeader) || !regexp.MustCompile(pattern).MatchString(err.Error()) {
		t.Errorf("a write at %s failed with %v, want %s", m.name, err, pattern)
	}
}

func TestPropose_SaysThatTheSiteIsCutOff(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		e1 := c.add("e1", "east", command.RoleLearner)
		c.awaitInSync()
		e1.cutFrom(c.others(e1)...)
		e1.waitForReason(degraded, "e1 has been cut off")
		e1.writeFailsWith(t, `^No cluster leader: nothing was written, because e1 has been cut off from the home site for \d+s[^;]*$`)
		e1.heal()
	})
}

func TestPropose_SaysThatTheQuorumIsLost(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		e1 := c.add("e1", "east", command.RoleLearner)
		c.awaitInSync()
		last := c.leader()
		for _, m := range c.others(last) {
			if m != e1 {
				m.stop()
			}
		}
		for _, m := range []*member{last, e1} {
			m.waitForReason(degraded, "reaches only 1 of 3 voters")
			m.writeFailsWith(t, `^No cluster leader: nothing was written, because \w+ has had no leader for \d+s and reaches only 1 of 3 voters: .*cannot connect to [^;]*$`)
		}
	})
}

func TestSites_ShowsLastContactWithTheFormerLeader(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		c.settled().stop()
		sites, _, err := c.leader().n.Load().Sites(c.timeoutContext())
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range sites[0].Servers {
			if s.LastContact == "never" {
				t.Errorf("the last contact with %s is %q", s.Name, s.LastContact)
			}
		}
	})
}
