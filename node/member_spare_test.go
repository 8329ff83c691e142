package node_test

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// pilot stores the default autopilot setting, as modified by edit.
func (c *cluster) pilot(edit func(*nodestatus.Autopilot)) {
	c.t.Helper()
	pilot := nodestatus.DefaultAutopilot
	edit(&pilot)
	value, err := json.Marshal(pilot)
	if err != nil {
		c.t.Fatal(err)
	}
	c.propose(&command.SettingPut{Name: command.SettingAutopilot, Value: value})
}

// deadSoon makes autopilot consider a member dead after one second of silence.
func deadSoon(a *nodestatus.Autopilot) { a.DeadServerTime = time.Second }

// healthOf returns the leader's health entry for m. The result is empty if m is not a member.
func (c *cluster) healthOf(m *member) []nodestatus.MemberHealth {
	h, err := c.leader().n.Load().Health(c.timeoutContext())
	if err != nil {
		c.t.Fatal(err)
	}
	return slices.DeleteFunc(h.Members, func(o nodestatus.MemberHealth) bool { return o.ID != m.id.ID })
}

// voters returns the names of the voters in m's configuration, sorted and separated by spaces.
func (m *member) voters() string {
	var names []string
	for _, s := range m.n.Load().Raft().GetConfiguration().Configuration().Servers {
		if s.Suffrage == raft.Voter {
			name, _, _ := strings.Cut(string(s.ID), "-")
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

// waitForVoters waits until exactly the named members are voters.
func (c *cluster) waitForVoters(names ...string) {
	c.t.Helper()
	slices.Sort(names)
	want := strings.Join(names, " ")
	eventually(c.t, want+" vote", func() bool { return c.leader().voters() == want })
}

// trace records each set of voters in m's configuration until stop is called, which returns the
// sets.
func (m *member) trace() (stop func() []string) {
	end, seen := make(chan struct{}), make(chan []string)
	go func() {
		all := []string{m.voters()}
		for ended := false; ; {
			if now := m.voters(); now != all[len(all)-1] {
				all = append(all, now)
			}
			if ended {
				seen <- all
				return
			}
			select {
			case <-end:
				ended = true
			case <-time.After(time.Millisecond):
			}
		}
	}()
	return func() []string { close(end); return <-seen }
}

func TestSpare_ReplacesDeadVoterUntilItReturns(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		s1 := c.add("s1", "home", command.RoleSpare)
		c.healthy(s1)
		c.pilot(deadSoon)
		leader, gone, other := c.leader(), c.followers()[0], c.followers()[1]
		if !s1.n.Load().Learner() || !leader.shows(s1, "spare") {
			t.Error("a spare that is not needed is no learner")
		}
		if err := s1.n.Load().Pause(t.Context()); !errors.Is(err, command.ErrNotLearner) {
			t.Errorf("a spare, which may be needed at any moment, is paused: %v", err)
		}
		stop := leader.trace()
		gone.stop()
		c.waitForVoters(leader.name, other.name, "s1")
		if got := stop(); len(got) != 3 || got[1] != "n1 n2 n3 s1" {
			t.Errorf("the voters went through %q", got)
		}
		if s1.n.Load().Learner() || !leader.shows(s1, "voter") {
			t.Error("a spare that votes is a learner")
		}
		if _, ok := leader.member(gone); !ok {
			t.Error("the dead voter is no member any more")
		}
		c.write("a", "1")

		stop = leader.trace()
		gone.start()
		c.waitForVoters("n1", "n2", "n3")
		if got := stop(); len(got) != 3 || got[1] != "n1 n2 n3 s1" {
			t.Errorf("the voters went through %q", got)
		}
		eventually(t, "s1 is a learner again", s1.n.Load().Learner)
		c.awaitInSync()
	})
}

// member returns the entry for other in m's members table.
func (m *member) member(other *member) (command.Member, bool) {
	for _, o := range m.state.Members() {
		if o.ID == other.id.ID {
			return o, true
		}
	}
	return command.Member{}, false
}

// The voter keeps reporting, so autopilot cannot detect the failure by its silence.
func TestSpare_ReplacesVoterWithFailedDisk(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, disks := onFakeDisks(t)
		s1 := c.add("s1", "home", command.RoleSpare)
		c.healthy(s1)
		leader, broken, other := c.leader(), c.followers()[0], c.followers()[1]
		disks[broken].is(nodestatus.Disk{State: command.DiskFailed})
		c.waitForVoters(leader.name, other.name, "s1")
		if err := leader.n.Load().GiveVote(c.timeoutContext(), broken.id.ID); err == nil || leader.voters() == "n1 n2 n3 s1" {
			t.Errorf("it is given its vote back: %v", err)
		}
		disks[broken].is(nodestatus.Disk{State: command.DiskOK})
		c.waitForVoters("n1", "n2", "n3")
	})
}

func TestSpare_TransfersLeadershipBeforeDemotion(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		s1 := c.add("s1", "home", command.RoleSpare)
		c.healthy(s1)
		c.pilot(deadSoon)
		leader, gone, other := c.leader(), c.followers()[0], c.followers()[1]
		gone.stop()
		c.waitForVoters(leader.name, other.name, "s1")
		if err := leader.n.Load().TransferLeader(c.timeoutContext(), "s1"); err != nil {
			t.Fatal(err)
		}
		gone.start()
		c.waitForVoters("n1", "n2", "n3")
		if c.leader() == s1 {
			t.Error("s1 leads and does not vote")
		}
		c.write("a", "1")
	})
}

func TestSpare_NextLeaderFinishesReplacement(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		s1 := c.add("s1", "home", command.RoleSpare)
		c.healthy(s1)
		leader, gone, other := c.leader(), c.followers()[0], c.followers()[1]
		gone.stop()
		// Simulate a half-finished replacement: s1 has been promoted, but the dead voter has not
		// been demoted.
		if err := leader.n.Load().Raft().AddVoter(raft.ServerID(s1.id.ID), raft.ServerAddress(s1.id.ID), 0, 0).Error(); err != nil {
			t.Fatal(err)
		}
		if err := leader.n.Load().TransferLeader(c.timeoutContext(), other.name); err != nil {
			t.Fatal(err)
		}
		if got := other.voters(); got != "n1 n2 n3 s1" {
			t.Fatalf("%s vote before the dead time has passed", got)
		}
		c.pilot(deadSoon)
		c.waitForVoters(leader.name, other.name, "s1")
	})
}

func TestAutopilot_KeepsDeadVoterAndQuorumWithoutASpare(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		c.pilot(deadSoon)
		f := c.followers()
		f[0].stop()
		leader := c.leader()
		eventually(t, "the leader has not heard of it for 3 s", func() bool { return leader.shows(f[0], "unreachable") })
		if got := leader.voters(); got != "n1 n2 n3" {
			t.Fatalf("%s vote", got)
		}
		refused := func(what string, err error) {
			t.Helper()
			if !errors.Is(err, command.ErrNoTarget) {
				t.Errorf("%s: %v", what, err)
			}
		}
		refused("the vote of the only other one that lives is taken", leader.n.Load().TakeVote(c.timeoutContext(), f[1].id.ID))
		if err := leader.n.Load().TakeVote(c.timeoutContext(), f[0].id.ID); err != nil {
			t.Error("the vote of the dead one: ", err)
		}
		eventually(t, "autopilot has seen who votes now", func() bool {
			err := leader.n.Load().GiveVote(c.timeoutContext(), f[0].id.ID)
			return errors.Is(err, command.ErrNoTarget) && strings.Contains(err.Error(), "has not caught up")
		})
		refused("the leader's own vote is taken", leader.n.Load().TakeVote(c.timeoutContext(), leader.id.ID))
		c.write("a", "1")
	})
}

func TestAutopilot_RejectsPromotionThatWouldLoseQuorum(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		s1 := c.add("s1", "home", command.RoleSpare)
		e1 := c.add("e1", "east", command.RoleLearner)
		c.healthy(s1)
		leader := c.leader()
		if err := leader.n.Load().GiveVote(c.timeoutContext(), e1.id.ID); !errors.Is(err, command.ErrNoTarget) || !strings.Contains(err.Error(), "cannot become a voter") {
			t.Errorf("to a learner of another site: %v", err)
		}
		c.followers()[0].stop()
		s1.stop() // the leader considers it caught up until it misses a report
		if err := leader.n.Load().GiveVote(c.timeoutContext(), s1.id.ID); !errors.Is(err, command.ErrNoTarget) || !strings.Contains(err.Error(), "only 2 of 4 voters respond") {
			t.Errorf("to a spare that died: %v", err)
		}
		if got := leader.voters(); got != "n1 n2 n3" {
			t.Errorf("%s vote", got)
		}
	})
}

func TestAutopilot_RemovesDeadMembersAndLetsThemRejoin(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		n4 := c.add("n4", "home", command.RoleVoter)
		e1, w1 := c.add("e1", "east", command.RoleLearner), c.add("w1", "west", command.RoleLearner)
		c.waitForVoters("n1", "n2", "n3", "n4")
		if err := w1.n.Load().Pause(t.Context()); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the leader knows that w1 is silent on purpose", func() bool {
			return slices.ContainsFunc(c.healthOf(w1), func(m nodestatus.MemberHealth) bool { return m.UnhealthyBecause == "it is paused" })
		})
		clean := func(a *nodestatus.Autopilot) {
			a.CleanupDeadServers, a.DeadServerTime, a.VoterCleanupTime, a.LearnerCleanupTime = true, time.Second, time.Second, time.Second
		}
		c.pilot(func(a *nodestatus.Autopilot) { clean(a); a.MinQuorum = 4 })
		n4.stop()
		e1.cutFrom(c.others(e1)...)
		isMember := func(m *member) bool { _, ok := c.leader().member(m); return ok }
		eventually(t, "e1 is removed", func() bool { return !isMember(e1) })
		if !isMember(n4) {
			t.Error("n4 was removed though four voters were to be left")
		}
		c.pilot(clean)
		eventually(t, "n4 is removed", func() bool { return !isMember(n4) })
		c.waitForVoters("n1", "n2", "n3")
		if !isMember(w1) {
			t.Error("w1 was removed though it was only paused")
		}
		if err := w1.n.Load().Resume(c.timeoutContext()); err != nil {
			t.Error(err)
		}

		// Change the leader, because the current one would still send the removed members the
		// entries that record their removal.
		if err := c.leader().n.Load().TransferLeader(c.timeoutContext(), ""); err != nil {
			t.Fatal(err)
		}
		n4.start()
		e1.heal()
		c.waitForVoters("n1", "n2", "n3", "n4")
		eventually(t, "e1 is a member", func() bool { return isMember(e1) })
		c.write("a", "1")
		c.awaitInSync()
		c.healthy(c.leader())
	})
}

func TestJoin_VoterWithEmptyDiskPermanentlyReplacesOldMember(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		old := c.followers()[0]
		old.stop()
		again := c.prepare(old.name, "home", command.RoleVoter, nil)
		if again.id.ID == old.id.ID {
			t.Fatal("the identity is the same")
		}
		again.start()
		eventually(t, "the new one votes", again.n.Load().MayLead)
		c.waitForVoters("n1", "n2", "n3")
		again.stop()
		// The old member is rejected even though its name is free now, and regardless of its data.
		err := old.tryStart(c.timeoutContext())
		if err == nil {
			select {
			case err = <-old.n.Load().Fatal():
			case <-time.After(testTimeout):
			}
			old.stop()
		}
		if !errors.Is(err, command.ErrRemoved) {
			t.Errorf("the old one comes back: %v", err)
		}
		again.start()
		c.write("a", "1")
		c.awaitInSync()
	})
}
