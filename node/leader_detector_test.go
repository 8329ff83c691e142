package node_test

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node"
)

// fakeWatch is a transport whose Watch method delivers only the liveness reports that the test
// injects. The test chooses which voters suspect the leader, while all nodes keep running.
type fakeWatch struct {
	node.Transport
	dropTimeoutNow bool          // if set, InjectTimeoutNow does not reach Raft
	stood          *atomic.Int32 // number of InjectTimeoutNow calls

	mu   sync.Mutex
	tell func(peerproto.Liveness) // callback of the running Watch; guarded by mu
}

func (p *fakeWatch) Watch(ctx context.Context, _ string, _ time.Duration, tell func(peerproto.Liveness)) {
	p.mu.Lock()
	p.tell = tell
	p.mu.Unlock()
	<-ctx.Done()
}

func (p *fakeWatch) InjectTimeoutNow(ctx context.Context) error {
	p.stood.Add(1)
	if p.dropTimeoutNow {
		return nil
	}
	return p.Transport.InjectTimeoutNow(ctx)
}

// say waits until Watch has been called, and then delivers a liveness report to it.
func (p *fakeWatch) say(t *testing.T, pulse peerproto.Liveness) {
	t.Helper()
	eventually(t, "the leader is watched", func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.tell != nil {
			p.tell(pulse)
		}
		return p.tell != nil
	})
}

// fakeWatchCluster starts three voters that use fakeWatch. Their heartbeat timeout is so long that
// Raft's own timers start no election during the test.
func fakeWatchCluster(t *testing.T, edit func(*node.Config), spoil func(*fakeWatch)) (*cluster, map[*member]*fakeWatch) {
	c := &cluster{t: t, members: map[string]*member{}}
	watches := map[*member]*fakeWatch{}
	for _, m := range c.firstVoters() {
		p := &fakeWatch{stood: new(atomic.Int32)}
		watches[m] = p
		m.edit = func(cfg *node.Config) {
			cfg.Heartbeat = 2 * time.Second
			if edit != nil {
				edit(cfg)
			}
		}
		m.wrapTransport = func(tr node.Transport) node.Transport { p.Transport = tr; return p }
	}
	for _, m := range c.members {
		m.start()
	}
	for _, m := range c.members {
		m.waitJoined()
	}
	c.leader()
	for _, p := range watches {
		p.stood.Store(0) // do not count the election that formed the cluster
		if spoil != nil {
			spoil(p)
		}
	}
	c.awaitInSync()
	return c, watches
}

func (m *member) term() uint64 { return m.n.Load().Raft().CurrentTerm() }

// keepsTerm fails the test if m leaves the given term within the given time.
func keepsTerm(t *testing.T, m *member, term uint64, length time.Duration) {
	t.Helper()
	for end := time.Now().Add(length); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		if now := m.term(); now != term {
			t.Fatalf("term %d came after %d, though the leader is there", now, term)
		}
	}
}

// failureReports holds one liveness report for each way in which a leader can fail.
var failureReports = map[string]peerproto.Liveness{
	"refused":  {Refused: true},
	"replaced": {Replaced: true},
	"silent":   {Missed: 6},
	"unfit":    {Reported: peerproto.Condition{Unfit: "its disk hangs"}},
}

func TestFailureDetector_ReplacesLeaderOnlyWhenAMajoritySuspectsIt(t *testing.T) {
	for name, pulse := range failureReports {
		t.Run(name, func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				c, watches := fakeWatchCluster(t, nil, nil)
				leader, followers := c.leader(), c.followers()
				term := leader.term()
				watches[followers[0]].say(t, pulse)
				keepsTerm(t, leader, term, time.Second)
				watches[followers[1]].say(t, pulse)
				eventually(t, "another leads", func() bool { return c.leader() != leader })
				if now := c.leader().term(); now != term+1 { // the old leader may not know the new term yet
					t.Errorf("it took %d terms", now-term)
				}
				forced := watches[followers[0]].stood.Load() + watches[followers[1]].stood.Load()
				if forced != 1 || watches[leader].stood.Load() != 0 {
					t.Errorf("%d elections were forced by those that lost the leader, %d by itself", forced, watches[leader].stood.Load())
				}
			})
		})
	}
}

// Neither five missed pings nor a response from an earlier term means that the leader has failed.
func TestFailureDetector_KeepsSlowLeader(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, watches := fakeWatchCluster(t, nil, nil)
		leader := c.leader()
		term := leader.term()
		for _, pulse := range []peerproto.Liveness{{Missed: 5}, {Reported: peerproto.Condition{Term: term - 1}}, {Reported: peerproto.Condition{Term: term, Leads: true}}} {
			for _, m := range c.followers() {
				watches[m].say(t, pulse)
			}
			keepsTerm(t, leader, term, 500*time.Millisecond)
		}
		for _, m := range c.followers() {
			watches[m].say(t, peerproto.Liveness{Reported: peerproto.Condition{Term: term}})
		}
		eventually(t, "a leader that says it leads no longer is replaced", func() bool { return leader.term() > term })
	})
}

// If the chosen candidate does not start an election, the next voter is chosen.
func TestFailureDetector_ForcesAtMostOneElectionPerVoterAndTerm(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, watches := fakeWatchCluster(t, nil, func(p *fakeWatch) { p.dropTimeoutNow = true })
		leader, followers := c.leader(), c.followers()
		term := leader.term()
		for _, m := range followers {
			watches[m].say(t, peerproto.Liveness{Refused: true})
		}
		stood := func() (total int32) {
			for _, m := range followers {
				total += watches[m].stood.Load()
			}
			return total
		}
		eventually(t, "both were told to stand, one after the other", func() bool { return stood() == 2 })
		keepsTerm(t, leader, term, 2*time.Second)
		if watches[followers[0]].stood.Load() != 1 || watches[followers[1]].stood.Load() != 1 {
			t.Errorf("told to stand in one term: %d and %d times", watches[followers[0]].stood.Load(), watches[followers[1]].stood.Load())
		}
	})
}

// ask delivers a LeaderView to m, as if the given member had sent it.
func (m *member) ask(t *testing.T, method uint8, from *member, f node.LeaderView) ([]byte, error) {
	t.Helper()
	req, err := json.Marshal(f)
	if err != nil {
		t.Fatal(err)
	}
	return m.n.Load().Call(t.Context(), command.Hello{ID: from.id.ID}, method, req)
}

func TestReserveTerm_GrantsOnlyOneCandidateWithAnUpToDateLog(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, watches := fakeWatchCluster(t, nil, func(p *fakeWatch) { p.dropTimeoutNow = true })
		leader, followers := c.leader(), c.followers()
		voter, other := followers[0], followers[1]
		learner := c.add("e1", "east", command.RoleLearner)
		c.awaitInSync()
		term := voter.term()
		good := node.LeaderView{Term: term, Leaderless: true, Eligible: true, LastTerm: term, LastIndex: 1 << 40}
		yields := func(from *member, f node.LeaderView) bool {
			t.Helper()
			answer, err := voter.ask(t, peerproto.MethodReserveTerm, from, f)
			if err != nil {
				t.Fatal(err)
			}
			return answer[0] == 1
		}
		if yields(other, good) {
			t.Error("it gave up a leader that lives for it")
		}
		watches[voter].say(t, peerproto.Liveness{Refused: true})
		for what, change := range map[string]func(*node.LeaderView){
			"of an earlier term":           func(f *node.LeaderView) { f.Term-- },
			"of a later term":              func(f *node.LeaderView) { f.Term++ },
			"that lacks an entry":          func(f *node.LeaderView) { f.LastIndex = 1 },
			"whose entries are outdated":   func(f *node.LeaderView) { f.LastTerm-- },
			"that lacks entries and terms": func(f *node.LeaderView) { f.LastTerm, f.LastIndex = 0, 0 },
		} {
			f := good
			change(&f)
			if yields(other, f) {
				t.Errorf("it left the term to one %s", what)
			}
		}
		if !yields(other, good) {
			t.Error("it did not leave the term to one that may have it")
		}
		if !yields(other, good) {
			t.Error("it does not stand by its word")
		}
		if yields(leader, good) {
			t.Error("it left the term to a second one")
		}
		if _, err := voter.ask(t, peerproto.MethodReserveTerm, learner, good); err == nil {
			t.Error("a learner was answered")
		}
	})
}

// This race occurs when a leader that is stepping down sends TimeoutNow to one voter, while another
// voter detects that the leader is gone.
func TestMayStand_ExcludesReservingTheTermForAnotherVoter(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, watches := fakeWatchCluster(t, nil, func(p *fakeWatch) { p.dropTimeoutNow = true })
		logged, left := c.followers()[0], c.followers()[1]
		term := logged.term()
		yields := func(voter, to *member) bool {
			t.Helper()
			watches[voter].say(t, peerproto.Liveness{Refused: true})
			answer, err := voter.ask(t, peerproto.MethodReserveTerm, to, node.LeaderView{Term: term, Leaderless: true, Eligible: true, LastTerm: term, LastIndex: 1 << 40})
			if err != nil {
				t.Fatal(err)
			}
			return answer[0] == 1
		}
		if !logged.n.Load().MayStand() || yields(logged, left) {
			t.Error("it was told to stand, and left the term to another one")
		}
		if !yields(left, logged) || left.n.Load().MayStand() {
			t.Error("it left the term to another one, and may be told to stand")
		}
		if c.leader().n.Load().MayStand() {
			t.Error("the leader may be told to stand")
		}
	})
}

func TestFailureDetector_ExcludesLearners(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, watches := fakeWatchCluster(t, nil, nil)
		leader, followers := c.leader(), c.followers()
		learner := c.prepare("s1", "home", command.RoleLearner, nil)
		p := &fakeWatch{stood: new(atomic.Int32)}
		learner.wrapTransport = func(tr node.Transport) node.Transport { p.Transport = tr; return p }
		learner.start()
		learner.waitJoined()
		c.awaitInSync()
		term := leader.term()
		watches[followers[0]].say(t, peerproto.Liveness{Refused: true})
		found := node.LeaderView{Term: term, Leaderless: true, Eligible: true, LastTerm: term, LastIndex: 1 << 40}
		if _, err := followers[0].ask(t, peerproto.MethodAssessLeader, learner, found); err == nil {
			t.Error("a voter took in what a learner finds")
		}
		answer, err := learner.ask(t, peerproto.MethodAssessLeader, followers[0], found)
		var theirs node.LeaderView
		if err := errors.Join(err, json.Unmarshal(answer, &theirs)); err != nil || theirs.Leaderless || theirs.Eligible {
			t.Errorf("asked, a learner finds %+v, %v", theirs, err)
		}
		keepsTerm(t, leader, term, time.Second)
		p.mu.Lock()
		if p.tell != nil || p.stood.Load() > 0 {
			t.Error("a learner watches the leader, or stood")
		}
		p.mu.Unlock()
	})
}

func TestFailureDetector_BreaksTiesByPriority(t *testing.T) {
	for _, wanted := range []string{"n1", "n2", "n3"} {
		t.Run(wanted, func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				c, watches := fakeWatchCluster(t, func(cfg *node.Config) {
					if cfg.Self.Name == wanted {
						cfg.LeaderPriority = 1
					}
				}, nil)
				if first := c.leader(); first.name == wanted {
					if err := first.n.Load().TransferLeader(t.Context(), ""); err != nil {
						t.Fatal(err)
					}
					eventually(t, "another leads first", func() bool { return c.leader() != first })
				}
				leader, followers := c.leader(), c.followers()
				for _, m := range followers {
					watches[m].say(t, peerproto.Liveness{Refused: true})
				}
				eventually(t, wanted+" leads", func() bool { return c.leader().name == wanted })
				if term := leader.term(); c.members[wanted].term() != term || watches[c.members[wanted]].stood.Load() != 1 {
					t.Errorf("it stood %d times", watches[c.members[wanted]].stood.Load())
				}
			})
		})
	}
}

// raftTimeout is the shortest time in which Raft's own timers would replace a leader in the tests
// below, which use the transport's real Watch.
const raftTimeout = 10 * time.Second

func slowRaft(cfg *node.Config) { cfg.Heartbeat = raftTimeout }

func TestFailureDetector_ReplacesStoppedLeaderBeforeRaftTimeout(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, slowRaft)
		for range 3 {
			leader := c.leader()
			c.awaitInSync()
			began := time.Now()
			leader.stop()
			eventually(t, "another leads", func() bool { return c.leader() != leader })
			if took := time.Since(began); took > raftTimeout/2 {
				t.Errorf("only after %v", took)
			}
			leader.start()
			c.awaitInSync()
			for _, m := range c.followers() {
				eventually(t, m.name+" follows", m.n.Load().KnowsLeader)
			}
		}
	})
}

// A voter may have entered a later term without winning an election, just before the leader died.
func TestFailureDetector_ReplacesLeaderWhenVotersAreInDifferentTerms(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, slowRaft)
		leader := c.leader()
		followers := c.followers()
		c.awaitInSync()
		if err := followers[0].tr.InjectTerm(t.Context(), followers[1].id.ID, leader.term()+3); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		leader.stop() // before it learns of the later term
		eventually(t, "another leads", func() bool { return c.leader() != leader })
		if took := time.Since(began); took > raftTimeout/2 {
			t.Errorf("only after %v", took)
		}
	})
}

func TestFailureDetector_ReplacesFailedLeaderWhoseRaftStillRuns(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, slowRaft)
		leader, term := c.leader(), c.leader().term()
		c.awaitInSync()
		leader.n.Load().Fail(errors.New("its disk is gone"), false)
		eventually(t, "another leads", func() bool {
			return leader.term() > term && leader.n.Load().Raft().State() == raft.Follower
		})
		c.leader().mustPut("a", "1")
	})
}

func TestFailureDetector_ReplacesPartitionedLeaderBeforeRaftTimeout(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, slowRaft)
		leader := c.leader()
		followers := c.followers()
		c.awaitInSync()
		began := time.Now()
		leader.cutFrom(followers...)
		eventually(t, "another leads", func() bool {
			return followers[0].n.Load().Raft().State() == raft.Leader || followers[1].n.Load().Raft().State() == raft.Leader
		})
		if took := time.Since(began); took >= raftTimeout {
			t.Errorf("only after %v", took)
		}
		leader.heal()
	})
}

// Voters that start together have no previous leader whose failure they could detect.
func TestFailureDetector_ElectsLeaderAfterFullRestartBeforeRaftTimeout(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, slowRaft)
		c.awaitInSync()
		for _, m := range c.members {
			m.stop()
		}
		began := time.Now()
		for _, m := range c.members {
			m.start()
		}
		c.leader()
		if took := time.Since(began); took >= raftTimeout {
			t.Errorf("only after %v", took)
		}
	})
}
