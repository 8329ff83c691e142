package node_test

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/node"
)

// healthy waits until Health, called on m, reports all members as healthy, and returns that result.
func (c *cluster) healthy(m *member) nodestatus.Health {
	c.t.Helper()
	var h nodestatus.Health
	eventually(c.t, "all members are healthy", func() (ok bool) {
		var err error
		h, err = m.n.Load().Health(c.t.Context())
		return err == nil && h.Healthy
	})
	return h
}

func (c *cluster) timeoutContext() context.Context {
	ctx, cancel := context.WithTimeout(c.t.Context(), testTimeout)
	c.t.Cleanup(cancel)
	return ctx
}

func TestHealth_ReturnsLeadersViewAtAnyNode(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		e := c.add("e1", "east", command.RoleLearner)
		h := c.healthy(e)
		if len(h.Members) != 4 || h.FailureTolerance != 1 || h.Leader != c.leader().id.ID || h.Configuration == 0 {
			t.Fatalf("%+v", h)
		}
		for _, m := range h.Members {
			if m.Voter == (m.Name == "e1") || m.Leader != (m.ID == h.Leader) || m.LastIndex == 0 || m.LastTerm == 0 || m.StableSince.IsZero() || m.Address != c.members[m.Name].addr {
				t.Errorf("%+v", m)
			}
		}
		gone := c.followers()[0]
		gone.stop()
		eventually(t, "a dead voter is noticed", func() bool {
			h, err := e.n.Load().Health(t.Context())
			return err == nil && !h.Healthy && h.FailureTolerance == 0
		})
		if local, err := e.n.Load().LocalHealth(); err != nil || len(local.Members) != 4 {
			t.Errorf("%+v, %v", local, err)
		}
	})
}

func TestHealth_TracksStableSinceBetweenRequests(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		leader, gone := c.leader(), c.followers()[0]
		eventually(t, "both followers have reported", func() bool { return leader.shows(c.followers()[0], "voter") && leader.shows(c.followers()[1], "voter") })
		var at time.Time
		eventually(t, "all are healthy", func() bool {
			at = time.Now()
			h, err := leader.n.Load().Health(t.Context())
			return err == nil && h.Healthy
		})
		gone.stop()
		eventually(t, "the leader has not heard of it for 3 s", func() bool { return leader.shows(gone, "unreachable") })
		h, err := leader.n.Load().Health(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range h.Members {
			if since := time.Since(m.StableSince); m.Healthy == (m.ID == gone.id.ID) || since < time.Second {
				t.Errorf("%s: healthy %v for %v", m.Name, m.Healthy, since)
			}
			if m.ID == gone.id.ID && m.StableSince.Before(at) {
				t.Errorf("%s is unhealthy since %v, and was healthy at %v", m.Name, m.StableSince, at)
			}
		}
	})
}

func TestNewLeader_DiscardsReportsFromEarlierTerms(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		next := c.followers()[0]
		n := next.n.Load()
		n.ReportLate("late")
		if err := c.leader().n.Load().TransferLeader(t.Context(), next.id.ID); err != nil {
			t.Fatal(err)
		}
		eventually(t, "it leads", n.Pilots)
		if n.Reported("late") {
			t.Error("it goes by what came in before")
		}
	})
}

// shows reports whether m has had contact with another member and lists it with the given state.
func (m *member) shows(other *member, state string) bool {
	sites, _, err := m.n.Load().Sites(m.t.Context())
	return err == nil && slices.ContainsFunc(sites[0].Servers, func(s command.Server) bool {
		return s.ID == other.id.ID && s.State == state && s.LastContact != "never"
	})
}

func TestHealth_HasLastContactDuringConcurrentProbes(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		leader := c.leader()
		c.healthy(leader)
		var done atomic.Bool
		var reporting sync.WaitGroup
		for _, m := range c.followers() {
			reporting.Go(func() {
				for !done.Load() {
					if _, err := m.n.Load().Probe(t.Context(), 0, true); err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		for range 1000 {
			h, err := leader.n.Load().Health(t.Context())
			if err != nil || slices.ContainsFunc(h.Members, func(m nodestatus.MemberHealth) bool { return m.LastContact < 0 }) {
				t.Errorf("%+v, %v", h, err)
				break
			}
		}
		done.Store(true)
		reporting.Wait()
	})
}

// A leader that has just taken over has not received any reports yet.
func TestNewLeader_ReportsNoMemberAsUnreachable(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		for range 3 {
			c.healthy(c.leader())
			next := c.followers()[0]
			if err := c.leader().n.Load().TransferLeader(c.timeoutContext(), next.name); err != nil {
				t.Fatal(err)
			}
			eventually(t, "the new leader was told of all", func() bool {
				sites, _, err := next.n.Load().Sites(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				return !slices.ContainsFunc(sites[0].Servers, func(s command.Server) bool {
					if s.State == "unreachable" {
						t.Fatalf("%s has had no time to report, and is called %s", s.Name, s.State)
					}
					return s.LastContact == "never"
				})
			})
		}
	})
}

func TestTransferLeader_TransfersOnlyToNamedVoter(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		e := c.add("e1", "east", command.RoleLearner)
		for range 3 {
			c.healthy(e)
			target := c.followers()[0]
			if err := e.n.Load().TransferLeader(c.timeoutContext(), target.name); err != nil {
				t.Fatal(err)
			}
			if leader := c.leader(); leader != target {
				t.Errorf("%s leads, not %s", leader.name, target.name)
			}
		}
		c.healthy(e)
		leader := c.leader()
		for to, problem := range map[string]string{"e1": "not a voter", "nobody": "not found"} {
			if err := e.n.Load().TransferLeader(c.timeoutContext(), to); !errors.Is(err, command.ErrNoTarget) || !strings.Contains(err.Error(), problem) {
				t.Errorf("to %s: %v", to, err)
			}
		}
		down := c.followers()[0]
		down.stop()
		eventually(t, "a dead voter is refused", func() bool {
			err := e.n.Load().TransferLeader(c.timeoutContext(), down.name)
			return errors.Is(err, command.ErrNoTarget)
		})
		if now := c.leader(); now != leader {
			t.Errorf("%s leads after what was refused", now.name)
		}
	})
}

func TestRemovePeer_StopsMemberAndPreventsRejoin(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		e := c.add("e1", "east", command.RoleLearner)
		c.healthy(e)
		for _, gone := range []*member{e, c.leader()} { // the leader transfers leadership first
			asked := c.members["n1"]
			if asked == gone {
				asked = c.members["n2"]
			}
			if err := asked.n.Load().RemovePeer(c.timeoutContext(), gone.id.ID, ""); err != nil {
				t.Fatal(gone.name, ": ", err)
			}
			select {
			case err := <-gone.n.Load().Fatal():
				if !errors.Is(err, command.ErrRemoved) {
					t.Errorf("%s ends with %v", gone.name, err)
				}
			case <-time.After(testTimeout):
				t.Fatalf("%s does not learn that it was removed", gone.name)
			}
			gone.stop()
			for _, m := range c.leader().n.Load().Raft().GetConfiguration().Configuration().Servers {
				if m.ID == raft.ServerID(gone.id.ID) {
					t.Errorf("%s is still there", gone.name)
				}
			}
			// The member is rejected under its old identity, whatever data it has.
			if err := gone.tryStart(c.timeoutContext()); err == nil {
				select {
				case err := <-gone.n.Load().Fatal():
					if !errors.Is(err, command.ErrRemoved) {
						t.Errorf("%s comes back, and ends with %v", gone.name, err)
					}
				case <-time.After(testTimeout):
					t.Errorf("%s comes back", gone.name)
				}
				gone.stop()
			} else if !errors.Is(err, command.ErrRemoved) {
				t.Errorf("%s comes back: %v", gone.name, err)
			}
			delete(c.members, gone.name)
			c.write("after/"+gone.name, "v")
		}
	})
}

// A leader may fail after it has recorded a member's removal but before it has changed the Raft
// configuration.
func TestRemovePeer_CompletesInterruptedRemoval(t *testing.T) {
	long.Skip(t)
	for _, role := range []string{"follower", "leader"} {
		t.Run(role, func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				c := newCluster(t, nil)
				gone := c.leader()
				if role == "follower" {
					gone = c.followers()[0]
				}
				c.healthy(gone)
				c.propose(&command.MemberRemove{ID: gone.id.ID, Permanent: true})
				select {
				case err := <-gone.n.Load().Fatal():
					if !errors.Is(err, command.ErrRemoved) {
						t.Errorf("it ends with %v", err)
					}
				case <-time.After(testTimeout):
					t.Fatal("it does not learn that it was removed")
				}
				gone.stop()
				delete(c.members, gone.name)
				eventually(t, "it is out of the Raft configuration", func() bool {
					servers := c.leader().n.Load().Raft().GetConfiguration().Configuration().Servers
					return len(servers) == 2 && !slices.ContainsFunc(servers, func(s raft.Server) bool { return s.ID == raft.ServerID(gone.id.ID) })
				})
				if slices.ContainsFunc(c.leader().state.Members(), func(m command.Member) bool { return m.ID == gone.id.ID }) {
					t.Error("it is in the members table")
				}
			})
		})
	}
}

func TestAutopilot_PromotesAfterStabilizationTime(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		set := func(wait time.Duration) {
			t.Helper()
			pilot := nodestatus.DefaultAutopilot
			pilot.ServerStabilizationTime = wait
			value, err := json.Marshal(pilot)
			if err != nil {
				t.Fatal(err)
			}
			c.propose(&command.SettingPut{Name: command.SettingAutopilot, Value: value})
		}
		set(time.Hour)
		n4 := c.add("n4", "home", command.RoleVoter)
		c.healthy(n4)
		for _, m := range c.healthy(n4).Members {
			if m.Voter == (m.Name == "n4") {
				t.Errorf("%+v", m)
			}
		}
		set(0)
		eventually(t, "n4 votes", n4.n.Load().MayLead)
	})
}

func TestRemovePeer_RequiresHealthyRemainingMajority(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		c.healthy(c.leader())
		f := c.followers()
		// A voter does not confirm any leader until it has recorded the cluster's first epoch.
		eventually(t, "the cluster is formed at "+f[1].name, func() bool { return f[1].disk.Identity().Epoch > 0 })
		f[0].stop()
		if err := c.leader().n.Load().RemovePeer(c.timeoutContext(), "", f[1].addr); !errors.Is(err, command.ErrNoTarget) {
			t.Error("the only other one that lives: ", err)
		}
		if err := c.leader().n.Load().RemovePeer(c.timeoutContext(), "nobody", ""); !errors.Is(err, command.ErrNoTarget) || !strings.Contains(err.Error(), `id "nobody" was not found in the Raft configuration`) {
			t.Error(err)
		}
		if err := c.leader().n.Load().RemovePeer(c.timeoutContext(), "", f[0].addr); err != nil {
			t.Error("the dead one: ", err)
		}
		c.write("k", "v")
	})
}

// The operator should not have to repeat a removal because a connection between nodes broke.
func TestRemovePeer_RetriesAfterBrokenConnection(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		c.healthy(c.leader())
		m := c.prepare("e1", "east", command.RoleLearner, nil)
		var calls atomic.Int64
		m.wrapTransport = func(tr node.Transport) node.Transport {
			return mute{tr, peerproto.MethodRemove, func() (request, answer bool) { n := calls.Add(1); return n == 1, n == 2 }}
		}
		m.start()
		m.waitJoined()
		gone := c.followers()[0]
		if err := m.n.Load().RemovePeer(c.timeoutContext(), gone.id.ID, ""); err != nil {
			t.Error(err)
		}
		if calls.Load() != 3 {
			t.Errorf("asked %d times", calls.Load())
		}
		for _, s := range c.leader().n.Load().Raft().GetConfiguration().Configuration().Servers {
			if string(s.ID) == gone.id.ID {
				t.Error("it is still a member")
			}
		}
		// Removing an unknown member still fails. It is not mistaken for a removal whose response
		// was lost.
		if err := m.n.Load().RemovePeer(c.timeoutContext(), "nobody", ""); !errors.Is(err, command.ErrNoTarget) {
			t.Error(err)
		}
	})
}

// lateVoter is a transport that lets a test alter one voter's first few responses to MethodTerm.
// Its late function replaces each of those responses.
type lateVoter struct {
	node.Transport
	voter *atomic.Pointer[string]
	left  *atomic.Int32
	late  func(answer []byte) ([]byte, error)
}

func (l lateVoter) Ask(ctx context.Context, to string, method uint8, req []byte) ([]byte, error) {
	answer, err := l.Transport.Ask(ctx, to, method, req)
	if voter := l.voter.Load(); voter != nil && *voter == to && method == peerproto.MethodTerm && err == nil && l.left.Add(-1) >= 0 {
		return l.late(slices.Clone(answer))
	}
	return answer, err
}

// A removal must not fail just because a remaining voter misses the first request.
func TestRemovePeer_WaitsForLateVoters(t *testing.T) {
	long.Skip(t)
	for what, late := range map[string]func([]byte) ([]byte, error){
		// This happens when the leader is removed. The next leader gets the request at the start of
		// its term, before the third voter has learned of that term.
		"in the first moments of a term": func(answer []byte) ([]byte, error) {
			binary.BigEndian.PutUint64(answer, binary.BigEndian.Uint64(answer)-1)
			return answer, nil
		},
		// The leader is about to be deposed and cannot tell which voters respond, so the request
		// must go to the next leader.
		"of a later term": func(answer []byte) ([]byte, error) {
			binary.BigEndian.PutUint64(answer, binary.BigEndian.Uint64(answer)+1)
			return answer, nil
		},
		"right after a cut has healed": func([]byte) ([]byte, error) { return nil, errors.New("connection refused") },
	} {
		t.Run(what, func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				c := &cluster{t: t, members: map[string]*member{}}
				voters := c.firstVoters()
				var voter atomic.Pointer[string]
				left := &atomic.Int32{}
				for _, m := range voters {
					m.wrapTransport = func(tr node.Transport) node.Transport { return lateVoter{tr, &voter, left, late} }
					m.start()
				}
				for _, m := range voters {
					m.waitJoined()
				}
				c.awaitInSync()
				f := c.followers()
				eventually(t, "the cluster is formed at "+f[0].name, func() bool { return f[0].disk.Identity().Epoch > 0 })
				left.Store(4)
				voter.Store(&f[0].id.ID)
				if err := c.leader().n.Load().RemovePeer(c.timeoutContext(), f[1].id.ID, ""); err != nil {
					t.Error(err)
				}
				if left.Load() >= 0 {
					t.Errorf("the voter was asked too seldom: %d late answers are left", left.Load())
				}
			})
		})
	}
}

// A query or a journal's acknowledgement can be repeated, so it must never fail with an unknown outcome.
func TestQuery_RetriesAfterLostResponse(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		e := c.prepare("e1", "east", command.RoleLearner, nil)
		var lose atomic.Bool
		e.wrapTransport = func(tr node.Transport) node.Transport {
			for _, method := range []uint8{peerproto.MethodHealth, peerproto.MethodReplicas, peerproto.MethodJournals, peerproto.MethodTasks, peerproto.MethodAckJournal} {
				tr = mute{tr, method, func() (request, answer bool) { return false, lose.Swap(false) }}
			}
			return tr
		}
		e.start()
		e.waitJoined()
		c.awaitInSync()
		n := e.n.Load()
		for name, ask := range map[string]func(context.Context) error{
			"health":   func(ctx context.Context) error { _, err := n.Health(ctx); return err },
			"replicas": func(ctx context.Context) error { _, err := n.Replicas(ctx); return err },
			"journals": func(ctx context.Context) error { _, err := n.Journals(ctx); return err },
			"duties":   func(ctx context.Context) error { _, err := n.TaskLeases(ctx); return err },
			"acknowledgement": func(ctx context.Context) error {
				_, err := n.AckJournal(ctx, "vault", command.JournalAck{})
				return err
			},
		} {
			lose.Store(true)
			if err := ask(t.Context()); err != nil || lose.Load() {
				t.Errorf("%s: %v; an answer was lost: %v", name, err, !lose.Load())
			}
		}
	})
}

// silentLeader is a transport whose calls get no response while silent is set.
type silentLeader struct {
	node.Transport
	silent *atomic.Bool
}

func (s silentLeader) Call(ctx context.Context, id string, method uint8, req []byte) ([]byte, error) {
	if s.silent.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return s.Transport.Call(ctx, id, method, req)
}

// A stopping node waits for its probe, so the probe must return as soon as its context is done.
func TestProbe_ReturnsWhenContextIsDone(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		var silent atomic.Bool
		e := c.prepare("e1", "east", command.RoleLearner, nil)
		e.wrapTransport = func(tr node.Transport) node.Transport { return silentLeader{tr, &silent} }
		e.start()
		e.waitJoined()
		c.awaitInSync()
		silent.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		began := time.Now()
		if _, err := e.n.Load().Probe(ctx, 0, true); !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != time.Millisecond {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}
