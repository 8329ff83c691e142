package node_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
	"github.com/holdfast-db/holdfast/node"
)

// recoveryLimit is how soon writes must succeed again after a gray failure, in which a link loses
// or delays only some of its traffic.
const recoveryLimit = 5 * time.Second

func (c *cluster) network() *simnet.Network {
	network, _ := networks.Load(c.t)
	return network.(*simnet.Network)
}

func (m *member) hostName() string {
	name, _, _ := strings.Cut(m.addr, ":")
	return name
}

// impair injects the fault g on every link from a member of the first list to a member of the
// second list, and heals all other links.
func (c *cluster) impair(g simnet.Grey, from, to []*member) {
	faults := map[simnet.Direction]simnet.Grey{}
	for _, a := range from {
		for _, b := range to {
			if a != b {
				faults[simnet.Direction{From: a.hostName(), To: b.hostName()}] = g
			}
		}
	}
	c.network().SetGrey(faults)
}

// settled waits until all members are ready and the links between the voters have passed their
// probes. It returns the leader.
func (c *cluster) settled() *member {
	c.t.Helper()
	eventually(c.t, "all members are ready", func() bool {
		for _, m := range c.members {
			if s := m.n.Load().Status(); !s.Ready || s.Degraded != "" || len(s.FaultyLinks) > 0 {
				return false
			}
		}
		voters := slices.DeleteFunc(c.others(nil), func(m *member) bool { return m.cfg.Self.Role != command.RoleVoter })
		for _, m := range voters {
			sound := slices.DeleteFunc(m.tr.LinkProbes(), func(p peerproto.LinkProbe) bool {
				return p.State != peerproto.LinkOK || p.Latest.Sub(p.Since) < time.Second
			})
			if len(sound) < len(voters)*(len(voters)-1) {
				return false
			}
		}
		return true
	})
	return c.leader()
}

// writesResume checks that a large write at each of the members succeeds within recoveryLimit.
func writesResume(t *testing.T, members ...*member) {
	t.Helper()
	began := time.Now()
	var all sync.WaitGroup
	for _, m := range members {
		all.Go(func() {
			var err error
			for time.Since(began) < 3*recoveryLimit {
				if _, err = m.put("large", strings.Repeat("x", 300<<10)); err == nil {
					break
				}
			}
			if took := time.Since(began); err != nil || took > recoveryLimit {
				t.Errorf("a write at %s took %v: %v", m.name, took, err)
			}
		})
	}
	all.Wait()
}

// keepsLeader waits for recoveryLimit, and then checks that no election takes place while it writes
// through m for a minute.
func (c *cluster) keepsLeader(m *member) {
	c.t.Helper()
	tick := time.NewTicker(recoveryLimit)
	defer tick.Stop()
	<-tick.C
	term := m.n.Load().Raft().CurrentTerm()
	for range time.Minute / recoveryLimit {
		m.mustPut("k", strings.Repeat("x", 4<<10))
		<-tick.C
	}
	if now := m.n.Load().Raft().CurrentTerm(); now != term {
		c.t.Errorf("the term went from %d to %d", term, now)
	}
}

// waitForReason waits until the given field of m's status contains all the parts.
func (m *member) waitForReason(field func(nodestatus.NodeStatus) string, parts ...string) {
	m.t.Helper()
	var said string
	defer func() {
		if m.t.Failed() {
			m.t.Logf("%s says %q", m.name, said)
		}
	}()
	eventually(m.t, fmt.Sprintf("%s says %q", m.name, parts), func() bool {
		said = field(m.n.Load().Status())
		return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(said, part) })
	})
}

func notReady(s nodestatus.NodeStatus) string { return s.NotReadyBecause }
func degraded(s nodestatus.NodeStatus) string { return s.Degraded }

var greyFaults = map[string]simnet.Grey{
	"large packets lost": {MaxPacket: 1400},
	"huge packets lost":  {MaxPacket: 32 << 10},
	"port blocked":       {PortBlocked: true},
	"calls blocked":      {Preface: "HFDT\x01\x02"},
	"40 KB per second":   {Rate: 40_000},
	"2 KB per second":    {Rate: 2000},
}

func TestLinks_LeaderWithFaultyLinksIsReplaced(t *testing.T) {
	long.Skip(t)
	for name, fault := range greyFaults {
		for _, direction := range []string{"outbound", "inbound"} {
			t.Run(name+"/"+direction, func(t *testing.T) {
				simulated(t, func(t *testing.T) {
					c := newCluster(t, nil)
					old := c.settled()
					from, to := []*member{old}, c.others(old)
					if direction == "inbound" {
						from, to = to, from
					}
					c.impair(fault, from, to)
					writesResume(t, c.others(old)...)
					c.keepsLeader(c.others(old)[0])
					c.network().SetGrey(nil)
					c.settled()
					c.awaitInSync()
				})
			})
		}
	}
}

// Each end of the faulty link is part of a working majority, but only the third voter can serve
// both ends.
func TestLinks_LeadershipMovesToTheVoterThatReachesAll(t *testing.T) {
	long.Skip(t)
	for name, fault := range greyFaults {
		for _, direction := range []string{"outbound", "inbound"} {
			t.Run(name+"/"+direction, func(t *testing.T) {
				simulated(t, func(t *testing.T) {
					c := newCluster(t, nil)
					old := c.settled()
					from, to := []*member{old}, c.followersOf(old)[:1]
					if direction == "inbound" {
						from, to = to, from
					}
					c.impair(fault, from, to)
					writesResume(t, c.others(nil)...)
					c.keepsLeader(old)
					writesResume(t, c.others(nil)...)
					if h, err := old.n.Load().Health(t.Context()); err != nil || (fault.MaxPacket == 1400 && h.FailureTolerance != 0) {
						t.Errorf("failure tolerance %d, %v; the other two voters cannot do without the leader", h.FailureTolerance, err)
					}
				})
			})
		}
	}
}

func TestLinks_FiveVotersFindALeaderThatReachesAll(t *testing.T) {
	long.Skip(t)
	for cut := 1; cut <= 4; cut++ {
		t.Run(fmt.Sprint(cut, " faulty links"), func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				c := newCluster(t, nil)
				c.add("n4", "home", command.RoleVoter)
				c.add("n5", "home", command.RoleVoter)
				old := c.settled()
				c.impair(simnet.Grey{MaxPacket: 1400}, []*member{old}, c.others(old)[:cut])
				served := c.others(old)
				if cut <= 2 {
					served = append(served, old)
				}
				writesResume(t, served...)
			})
		})
	}
}

func TestLinks_PreferredVoterWithAFaultyLinkDoesNotTakeLeadershipBack(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		c := newCluster(t, func(cfg *node.Config) {
			cfg.LeaderHoldOff = time.Second
			if cfg.Self.Name == "n1" {
				cfg.LeaderPriority = 1
			}
		})
		n1, n2, n3 := c.members["n1"], c.members["n2"], c.members["n3"]
		eventually(t, "n1 leads", func() bool { return c.settled() == n1 })
		c.impair(simnet.Grey{MaxPacket: 1400}, []*member{n1}, []*member{n2})
		eventually(t, "n3 leads", func() bool { return c.leader() == n3 })
		c.keepsLeader(n2)
	})
}

// Probes are at most 128 KiB, so they pass over these links while the large write does not.
func TestLinks_LeaderWhoseReplicationFailsIsReplaced(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		old := c.settled()
		c.impair(simnet.Grey{MaxConnBytes: 400_000}, []*member{old}, c.others(old))
		go old.put("poison", strings.Repeat("x", 500_000))
		eventually(t, "the write is in the log", func() bool { s := old.n.Load().Status(); return s.LastIndex > s.CommitIndex })
		writesResume(t, c.others(old)...)
		c.keepsLeader(c.others(old)[0])

		// As a follower, the old leader cannot forward such a write either.
		if _, err := old.put("poison", strings.Repeat("x", 500_000)); err == nil {
			t.Fatal("the write got through")
		}
		old.waitForReason(notReady, "the connection from "+old.name+" to ")
		c.network().SetGrey(nil)
		c.settled()
	})
}

func TestLinks_LeadershipDoesNotReturnToALinkThatFailedUnderLoad(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		first := c.settled()
		lossy := c.followersOf(first)[0]
		term := first.n.Load().Raft().CurrentTerm()
		tick := time.NewTicker(time.Second)
		defer tick.Stop()
		// Each round breaks the link from the current leader to the member named lossy for five
		// seconds.
		for range 8 {
			c.impair(simnet.Grey{MaxPacket: 1400}, []*member{c.leader()}, []*member{lossy})
			for range 5 {
				<-tick.C
			}
			c.network().SetGrey(nil)
			c.settled()
		}
		if now := c.leader().n.Load().Raft().CurrentTerm(); now != term+1 {
			t.Errorf("the term went from %d to %d, want one transfer", term, now)
		}
	})
}

func TestLinks_DeadConnectionsAreReplaced(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		c.settled()
		c.impair(simnet.Grey{OldConnsDead: true}, c.others(nil), c.others(nil))
		writesResume(t, c.others(nil)...)
	})
}

func TestLinks_FollowerFaultsCauseNoElection(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		leader := c.settled()
		follower, term := c.followersOf(leader)[0], leader.n.Load().Raft().CurrentTerm()
		for _, fault := range []simnet.Grey{{MaxPacket: 1400}, {PortBlocked: true}, {Preface: "HFDT\x01\x02"}, {Rate: 2000}} {
			for _, ends := range [][2][]*member{{{follower}, c.others(follower)}, {c.others(follower), {follower}}} {
				c.impair(fault, ends[0], ends[1])
				eventually(t, "the fault is found", func() bool { return len(leader.n.Load().Status().FaultyLinks) > 0 })
				c.network().SetGrey(nil)
				c.settled()
			}
		}
		for range 5 {
			follower.stop()
			eventually(t, "the fault is found", func() bool { return len(leader.n.Load().Status().FaultyLinks) > 0 })
			follower.start()
			c.settled()
		}
		if now := leader.n.Load().Raft().CurrentTerm(); now != term {
			t.Errorf("the term went from %d to %d", term, now)
		}
	})
}

func TestAvailability_VoterNamesItsFaultyLink(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		leader := c.settled()
		follower := c.followersOf(leader)[0]
		c.impair(simnet.Grey{MaxPacket: 1400}, []*member{follower}, c.others(follower))
		link := fmt.Sprintf("large messages from %s to %s", follower.name, leader.name)
		follower.waitForReason(notReady, link)
		eventually(t, "autopilot names the link", func() bool {
			h, err := leader.n.Load().Health(t.Context())
			return err == nil && !h.Healthy && slices.ContainsFunc(h.Members, func(m nodestatus.MemberHealth) bool {
				return m.Name == follower.name && strings.Contains(m.UnhealthyBecause, link)
			})
		})
		if s := leader.n.Load().Status(); !s.Ready {
			t.Errorf("the leader is not ready: %s", s.NotReadyBecause)
		}
	})
}

func TestAvailability_LearnerNamesItsFaultyLinkAndStaysReady(t *testing.T) {
	long.Skip(t)
	for name, tc := range map[string]struct {
		fault    simnet.Grey
		outbound bool
		want     string
	}{
		"large packets lost inbound":  {simnet.Grey{MaxPacket: 1400}, false, "large messages from n"},
		"large packets lost outbound": {simnet.Grey{MaxPacket: 1400}, true, "large messages from e1 to n"},
		"its port blocked":            {simnet.Grey{PortBlocked: true}, false, "cannot connect to e1"},
		"the voters' ports blocked":   {simnet.Grey{PortBlocked: true}, true, "e1 cannot connect to n"},
	} {
		t.Run(name, func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				c := newCluster(t, nil)
				e := c.add("e1", "east", command.RoleLearner)
				c.settled()
				from, to := c.others(e), []*member{e}
				if tc.outbound {
					from, to = to, from
				}
				c.impair(tc.fault, from, to)
				_, _ = e.put("large", strings.Repeat("x", 4<<10)) // either the request or its log entry hits the fault
				e.waitForReason(degraded, tc.want)
				if s := e.n.Load().Status(); !s.Ready {
					t.Errorf("the learner is not ready: %s", s.NotReadyBecause)
				}
				c.network().SetGrey(nil)
				c.settled()
			})
		})
	}
}

// When every link loses large packets, no other leader would do better.
func TestAvailability_WritesAreRejectedEarlyWhileNothingCommits(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		leader := c.settled()
		term := leader.n.Load().Raft().CurrentTerm()
		c.impair(simnet.Grey{MaxPacket: 1400}, c.others(nil), c.others(nil))
		leader.waitForReason(notReady, "large writes cannot be committed")
		if _, err := leader.put("large", strings.Repeat("x", 4<<10)); !errors.Is(err, command.ErrOutcomeUnknown) {
			t.Fatalf("the large write: %v", err)
		}
		for range 10 {
			for _, m := range c.others(nil) {
				m.waitForReason(notReady, "has committed nothing", "large messages from "+leader.name)
				began := time.Now()
				_, err := m.put("rejected", "x")
				if took := time.Since(began); !errors.Is(err, command.ErrNoLeader) || !strings.Contains(err.Error(), "large messages") || took > 2*time.Second {
					t.Fatalf("a write at %s ended after %v with %v", m.name, took, err)
				}
			}
		}
		if now := leader.n.Load().Raft().CurrentTerm(); now != term {
			t.Errorf("the term went from %d to %d", term, now)
		}
		c.network().SetGrey(nil)
		c.settled()
		if _, err := leader.read("rejected", command.ReadOptions{Mode: command.ReadConsistent}); !errors.Is(err, command.ErrKeyNotFound) {
			t.Errorf("reading a rejected write: %v", err)
		}
	})
}

func TestAvailability_WritesAreRejectedEarlyWithoutAQuorum(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		m := c.followersOf(c.settled())[0]
		for _, other := range c.others(m) {
			other.stop()
		}
		for range 2 { // the first write waits for an election
			if _, err := m.put("k", "v"); err == nil {
				t.Fatal("a write succeeded without a quorum")
			}
		}
		began := time.Now()
		_, err := m.put("k", "v")
		if took := time.Since(began); !errors.Is(err, command.ErrNoLeader) || !strings.Contains(err.Error(), m.name+" cannot connect to") || took > 2*time.Second {
			t.Errorf("the write ended after %v with %v", took, err)
		}
		c.others(m)[0].start()
		c.leader()
		m.mustPut("k", "v")
	})
}

func TestAvailability_VoterThatIsBehindIsNotReady(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		c, gates := gatedCluster(t, 0)
		follower := c.followersOf(c.settled())[0]
		gates[follower.name].close()
		c.write("k", "v")
		follower.waitForReason(notReady, "behind the leader")
		gates[follower.name].open()
		c.settled()
	})
}

func TestRoundTrip_LearnerWorksOverALongLink(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	for _, roundTrip := range []time.Duration{600 * time.Millisecond, 1100 * time.Millisecond, peerproto.MaxRoundTrip} {
		for _, when := range []string{"from the start", "all of a sudden"} {
			t.Run(fmt.Sprint(roundTrip, " ", when), func(t *testing.T) {
				simulated(t, func(t *testing.T) {
					c := newCluster(t, nil)
					e := c.prepare("e1", "east", command.RoleLearner, nil)
					if when == "all of a sudden" {
						e.start()
						c.settled()
					}
					c.network().SetLink(e.name, simnet.Link{Latency: roundTrip / 2})
					if !e.running {
						e.start()
					}
					eventually(t, "the round trip is measured", func() bool { return e.n.Load().RoundTrip() >= roundTrip })
					leader := c.settled()
					eventually(t, "a first write", func() bool { _, err := e.put("k", "v"); return err == nil })
					for i := range 10 {
						value := fmt.Sprint(i, strings.Repeat("x", 100<<10))
						if res, shown := e.writeAndAwait(&command.Put{Key: "k", Value: []byte(value)}); !res.OK || !shown {
							t.Fatalf("write %d: %+v, shown at the learner: %v", i, res, shown)
						}
						if got, err := e.read("k", command.ReadOptions{Mode: command.ReadConsistent}); err != nil || got != value {
							t.Fatalf("consistent read %d: %v", i, err)
						}
						h, err := leader.n.Load().Health(t.Context())
						if s := e.replica.ReplicaStatus(); s.Status == "cut-off" || s.Degraded != "" || err != nil || (i > 0 && !h.Healthy) {
							t.Fatalf("after write %d the learner is %s (%s); health: %+v, %v", i, s.Status, s.Degraded, h, err)
						}
					}
				})
			})
		}
	}
}

func TestRoundTrip_DistantLearnerGivesUpTaskLease(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		e := c.add("e1", "east", command.RoleLearner)
		holds := func(m *member) func() bool {
			return func() bool { held, _ := m.n.Load().Claim(t.Context(), "work", nil); return held }
		}
		eventually(t, "the learner has the duty", holds(e))
		c.network().SetLink(e.name, simnet.Link{Latency: peerproto.MaxRoundTrip / 2})
		eventually(t, "the learner gives it up", func() bool { return e.n.Load().RoundTrip() >= peerproto.MaxRoundTrip && !holds(e)() })
		eventually(t, "a voter has the duty", holds(c.leader()))
	})
}

func TestRoundTrip_LearnerKeepsUpOverALongLink(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		e := c.add("e1", "east", command.RoleLearner)
		c.network().SetLink(e.name, simnet.Link{Latency: time.Second})
		eventually(t, "the round trip is measured", func() bool { return e.n.Load().RoundTrip() >= 2*time.Second })
		leader := c.settled()
		tick := time.NewTicker(5 * time.Millisecond)
		defer tick.Stop()
		var last uint64
		for range 2000 {
			last = leader.mustPut("k", "v"+(<-tick.C).String())
		}
		began := time.Now()
		eventually(t, "the learner has caught up", func() bool { return e.state.Revision() >= last })
		if took := time.Since(began); took > 5*time.Second {
			t.Errorf("after 10 s of writes the learner needed %v to catch up", took)
		}
	})
}

// Raft sends only 64 entries per round trip to a member that is behind.
func TestRoundTrip_LearnerCatchesUpOverALongLink(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		e := c.add("e1", "east", command.RoleLearner)
		c.network().SetLink(e.name, simnet.Link{Latency: time.Second})
		eventually(t, "the round trip is measured", func() bool { return e.n.Load().RoundTrip() >= 2*time.Second })
		leader := c.settled()
		e.stop()
		var last uint64
		for i := range 3000 {
			last = leader.mustPut("k", fmt.Sprint(i))
		}
		began := time.Now()
		e.start()
		eventually(t, "the learner has caught up", func() bool { return e.state.Revision() >= last })
		if took := time.Since(began); took > 20*time.Second {
			t.Errorf("the learner needed %v for 3,000 entries", took)
		}
	})
}
