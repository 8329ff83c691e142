package node_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// gate blocks a state machine or a stream while it is closed, as a slow disk or a large batch
// would.
type gate struct {
	mu      sync.Mutex
	shut    chan struct{} // guarded by mu; nil while open
	waiting bool          // guarded by mu; a caller is blocked at the closed gate
}

func (g *gate) close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.shut, g.waiting = make(chan struct{}), false
}

// holds reports whether a caller is blocked at the gate.
func (g *gate) holds() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.waiting
}

func (g *gate) open() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.shut != nil {
		close(g.shut)
		g.shut = nil
	}
}

func (g *gate) pass() {
	g.mu.Lock()
	shut := g.shut
	g.waiting = shut != nil
	g.mu.Unlock()
	if shut != nil {
		<-shut
	}
}

type gatedFSM struct {
	node.FSM
	gate *gate
}

func (f gatedFSM) ApplyBatch(l []*raft.Log) []any {
	f.gate.pass()
	return f.FSM.ApplyBatch(l)
}

func (m *member) gated() *gate {
	g := &gate{}
	m.wrapFSM = func(f node.FSM) node.FSM { return gatedFSM{f, g} }
	m.t.Cleanup(g.open)
	return g
}

// heldUpLearner adds a learner, waits until it has caught up, and then keeps it from applying
// entries until the returned gate is opened.
func (c *cluster) heldUpLearner() (*member, *gate) {
	e := c.prepare("e1", "east", command.RoleLearner, nil)
	g := e.gated()
	e.start()
	e.waitJoined()
	c.write("k", "x")
	c.awaitInSync()
	g.close()
	return e, g
}

// gatedCluster starts three voters, each with a gate in front of its state machine.
func gatedCluster(t *testing.T, probe time.Duration) (*cluster, map[string]*gate) {
	c := &cluster{t: t, members: map[string]*member{}}
	gates := map[string]*gate{}
	for _, m := range c.firstVoters() {
		m.probe = probe
		gates[m.name] = m.gated()
	}
	for _, m := range c.members {
		m.start()
	}
	for _, m := range c.members {
		m.waitJoined()
	}
	return c, gates
}

// firstVoters prepares the voters n1, n2 and n3, which form a cluster once they are started.
func (c *cluster) firstVoters() []*member {
	var voters []*member
	for i := range 3 {
		m := c.prepare(fmt.Sprintf("n%d", i+1), "home", command.RoleVoter, nil)
		m.cfg.BootstrapExpect = 3
		c.join = append(c.join, m.addr)
		voters = append(voters, m)
	}
	for _, m := range voters {
		m.cfg.Join = c.join
	}
	return voters
}

// A follower may have applied an entry, and served a read from it, while the leader's state machine
// is still working on that entry.
func TestConsistentRead_NeverReturnsOlderData(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, gates := gatedCluster(t, time.Hour)
		leader, follower := c.leader(), c.followers()[0]
		leader.mustPut("a", "1")
		c.awaitInSync()
		gates[leader.name].close()
		var wg sync.WaitGroup
		defer wg.Wait()
		defer gates[leader.name].open()
		wg.Go(func() { _, _ = leader.put("a", "2") })
		eventually(t, "the follower has applied the write", func() bool {
			v, _ := follower.read("a", command.ReadOptions{Mode: command.ReadStale})
			return v == "2"
		})
		consistent := command.ReadOptions{Mode: command.ReadConsistent}
		first, err := follower.read("a", consistent)
		if err != nil || first != "2" {
			t.Fatalf("at the follower: %q, %v", first, err)
		}
		time.AfterFunc(300*time.Millisecond, gates[leader.name].open)
		if second, err := leader.read("a", consistent); err != nil || second != "2" {
			t.Errorf("at the follower %q, then at the leader %q, %v", first, second, err)
		}
	})
}

// garbled is a transport that corrupts the responses to a number of proposals.
type garbled struct {
	node.Transport
	left *atomic.Int32
}

func (g garbled) Call(ctx context.Context, to string, method uint8, req []byte) ([]byte, error) {
	answer, err := g.Transport.Call(ctx, to, method, req)
	if method == peerproto.MethodPropose && err == nil && g.left.Add(-1) >= 0 {
		return []byte{0xff}, nil
	}
	return answer, err
}

func TestPropose_ResolvesGarbledResponseByID(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		m := c.prepare("e1", "east", command.RoleLearner, nil)
		left := &atomic.Int32{}
		m.wrapTransport = func(tr node.Transport) node.Transport { return garbled{tr, left} }
		m.start()
		m.waitJoined()
		c.awaitInSync()
		left.Store(1)
		create := &command.Put{Key: "x", Value: []byte("1"), Mode: command.PutCAS}
		if res, err := m.n.Load().Propose(t.Context(), create); err != nil || !res.OK {
			t.Errorf("create if absent: %+v, %v", res, err)
		}
	})
}

func TestPropose_ResendsALostWriteWhileOtherWritesAreApplied(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		m := c.prepare("e1", "east", command.RoleLearner, nil)
		var lose atomic.Bool
		m.wrapTransport = func(tr node.Transport) node.Transport {
			return mute{tr, peerproto.MethodPropose, func() (request, answer bool) { return lose.Swap(false), false }}
		}
		m.start()
		m.waitJoined()
		c.awaitInSync()

		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		var others sync.WaitGroup
		defer others.Wait()
		defer cancel()
		leader := c.leader().n.Load()
		others.Go(func() {
			for tick := time.Tick(5 * time.Millisecond); ctx.Err() == nil; <-tick {
				_, _ = leader.Propose(ctx, &command.Put{Key: "other"})
			}
		})
		lose.Store(true)
		if res, err := m.n.Load().Propose(ctx, &command.Put{Key: "x", Mode: command.PutCAS}); err != nil || !res.OK || lose.Load() {
			t.Errorf("got %+v, %v; request was lost: %v", res, err, !lose.Load())
		}
	})
}

// lossy is a transport that drops a number of MethodPromise calls to one node.
type lossy struct {
	node.Transport
	left *atomic.Int32
	to   string
}

func (l lossy) Call(ctx context.Context, to string, method uint8, req []byte) ([]byte, error) {
	if method == peerproto.MethodPromise && to == l.to && l.left.Add(-1) >= 0 {
		return nil, errors.New("connection lost")
	}
	return l.Transport.Call(ctx, to, method, req)
}

// promise puts the member's data directory into the state of a node that was killed after it
// promised to join the given cluster.
func (m *member) promise(cluster string) {
	d, err := datadir.Open(m.dir, m.id, nil)
	if err != nil {
		m.t.Fatal(err)
	}
	if err := d.SetCluster(cluster, 0); err != nil {
		m.t.Fatal(err)
	}
	if err := d.Close(); err != nil {
		m.t.Fatal(err)
	}
}

func TestBootstrap_RecoversFromFailedAttempt(t *testing.T) {
	long.Skip(t)
	for name, inject := range map[string]func(voters []*member){
		"a promise is lost on the way": func(voters []*member) {
			left := &atomic.Int32{}
			left.Store(1)
			for _, m := range voters {
				m.wrapTransport = func(tr node.Transport) node.Transport { return lossy{tr, left, voters[2].id.ID} }
			}
		},
		"the former was killed after its own promise":   func(voters []*member) { voters[0].promise("c0ffee") },
		"the former was killed after the first promise": func(voters []*member) { voters[0].promise("c0ffee"); voters[1].promise("c0ffee") },
		"the former was killed before it began": func(voters []*member) {
			voters[0].promise("c0ffee")
			voters[1].promise("c0ffee")
			voters[2].promise("c0ffee")
		},
		"only a promise is left, of a former that is lost": func(voters []*member) { voters[2].promise("c0ffee") },
	} {
		t.Run(name, func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				c := &cluster{t: t, members: map[string]*member{}}
				voters := c.firstVoters()
				inject(voters)
				for _, m := range voters {
					m.start()
				}
				for _, m := range voters {
					m.waitJoined()
				}
				c.leader().mustPut("a", "1")
				c.awaitInSync()
				for _, m := range voters {
					eventually(t, m.name+" belongs to the cluster for good", func() bool {
						id := m.disk.Identity()
						return id.Epoch == 1 && id.ClusterID == voters[0].disk.Identity().ClusterID
					})
				}
			})
		})
	}
}

// hashicorp/raft never completes some futures when it shuts down.
func TestStop_ReturnsWhileStateMachineIsBusy(t *testing.T) {
	simulated(t, func(t *testing.T) {
		for range 6 {
			c := &cluster{t: t, members: map[string]*member{}}
			m := c.prepare("n1", "home", command.RoleVoter, nil)
			m.cfg.BootstrapExpect = 1
			g := m.gated()
			g.close()
			m.start()
			eventually(t, "it leads, and its term's first entry is committed", func() bool {
				return m.n.Load().Raft().State() == raft.Leader && m.n.Load().Raft().CommitIndex() >= 3
			})
			stopped := make(chan struct{})
			go func() {
				m.stop()
				close(stopped)
			}()
			time.AfterFunc(300*time.Millisecond, g.open)
			select {
			case <-stopped:
			case <-time.After(testTimeout):
				t.Fatal("Stop never returns")
			}
		}
	})
}

func TestLearner_StaysInContactDuringLongCatchUp(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		m := c.prepare("e1", "east", command.RoleLearner, nil)
		m.probe, m.contactLimit = 20*time.Millisecond, 3*time.Second
		g := m.gated()
		m.start()
		m.waitJoined()
		c.awaitInSync()
		g.close()
		c.leader().mustPut("a", "1")
		// Within two seconds, the learner sends more probes than it can wait for at a time.
		for began := time.Now(); time.Since(began) < 5*time.Second; {
			if s := m.replica.ReplicaStatus(); s.Status == "cut-off" {
				t.Fatalf("in contact, and calls itself cut off: %+v", s)
			}
			time.Sleep(20 * time.Millisecond)
		}
		g.open()
		c.awaitInSync()
	})
}

// proposal returns a MethodPropose request for term 1.
func proposal(encoded ...byte) []byte { return append([]byte{0, 0, 0, 0, 0, 0, 0, 1}, encoded...) }

func TestCall_KeepsMalformedProposalOutOfLog(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		leader := c.leader()
		last := leader.n.Load().Raft().LastIndex()
		for _, req := range [][]byte{{}, {99, 0}, proposal(99, 0), proposal(command.Append(nil, &command.Put{})...), proposal(append(command.Append(nil, &command.Term{}), 1)...)} {
			if _, err := leader.n.Load().Call(t.Context(), command.Hello{}, peerproto.MethodPropose, req); !errors.Is(err, command.ErrInvalidCommand) {
				t.Errorf("%v: %v", req, err)
			}
		}
		if now := leader.n.Load().Raft().LastIndex(); now != last {
			t.Errorf("the log grew from %d to %d", last, now)
		}
		leader.mustPut("a", "1")
	})
}

// skewedClock is a clock that a test can move.
type skewedClock struct {
	bubbleClock
	steady, wall atomic.Int64 // nanoseconds ahead
}

func (c *skewedClock) Monotonic() time.Duration {
	return c.bubbleClock.Monotonic() + time.Duration(c.steady.Load())
}

func (c *skewedClock) Wall() time.Time {
	return c.bubbleClock.Wall().Add(time.Duration(c.wall.Load()))
}

// A leader that has just been cut off still believes that it leads, although another may already take writes.
func TestDefaultRead_FailsAtALeaderThatWasJustCutOff(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, func(cfg *node.Config) {
			// The long heartbeat keeps the timers of hashicorp/raft from firing during the test.
			cfg.Heartbeat, cfg.Wait, cfg.RoundTimeout = 5*time.Second, time.Second, 300*time.Millisecond
		})
		leader := c.leader()
		leader.mustPut("a", "1")
		read := command.ReadOptions{Mode: command.ReadDefault}
		if _, err := leader.read("a", read); err != nil {
			t.Fatal(err)
		}
		leader.cutFrom(c.followers()...)
		if v, err := leader.read("a", read); err == nil {
			t.Errorf("a leader that reaches no voter responded with %q", v)
		}
		leader.heal()
	})
}

// Wall clocks must not affect cluster time. A new leader continues from the last stamp.
func TestClusterTime_ContinuesUnderNewLeader(t *testing.T) {
	simulated(t, func(t *testing.T) {
		wrong := map[string]time.Duration{"n1": -24 * time.Hour, "n2": 0, "n3": 24 * time.Hour}
		began := time.Now()
		c := newCluster(t, func(cfg *node.Config) {
			clock := &skewedClock{bubbleClock: bubbleClock{time.Now()}}
			clock.wall.Store(int64(wrong[cfg.Self.Name]))
			clock.steady.Store(int64(wrong[cfg.Self.Name] + 48*time.Hour))
			cfg.Clock = clock
		})
		last := command.Stamp(-1)
		for i := range 6 {
			leader := c.leader()
			leader.mustPut("a", fmt.Sprint(i))
			stamp, _ := leader.state.Stamp()
			if stamp < last || time.Duration(stamp) > time.Since(began)+time.Second {
				t.Errorf("leader %s stamps %v after %v, the cluster is %v old", leader.name, time.Duration(stamp), time.Duration(last), time.Since(began))
			}
			last = stamp
			ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
			if err := leader.n.Load().StepDown(ctx); err != nil {
				t.Error(err)
			}
			cancel()
		}
	})
}

// A gap between the state and the start of the log would make hashicorp/raft panic. A log that ends
// before the state would reject the next entry.
func TestNew_ReconcilesStateAndLog(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		c := newCluster(t, func(cfg *node.Config) { cfg.LogRetention = 1 })
		for _, m := range c.members {
			m.stop()
			m.logStore = raftlog.Bolt // deleted entries become unreadable immediately
			m.start()
		}
		f := c.followers()[0]
		old := t.TempDir()
		keep := func(name string) {
			t.Helper()
			b, err := os.ReadFile(filepath.Join(f.dir, name))
			if err == nil {
				err = os.WriteFile(filepath.Join(old, name), b, 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		revert := func(name string) {
			t.Helper()
			b, err := os.ReadFile(filepath.Join(old, name))
			if err == nil {
				err = os.WriteFile(filepath.Join(f.dir, name), b, 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		c.leader().mustPut("first", "1")
		c.awaitInSync()
		f.stop()
		revertState := f.keepState()
		keep("log.db")
		f.start()
		for i := range 600 {
			c.leader().mustPut(fmt.Sprint("k", i%20), fmt.Sprint(i))
		}
		c.awaitInSync()
		if err := f.n.Load().Raft().Snapshot().Error(); err != nil {
			t.Fatal(err)
		}

		f.stop()
		revertState()
		f.start()
		c.awaitInSync()
		if got := f.replica.ReplicaStatus().LastCatchUp.Kind; got != command.CopyDelta {
			t.Errorf("a state below the log's beginning was filled by %q", got)
		}

		f.stop()
		revert("log.db")
		f.start()
		c.leader().mustPut("last", "1")
		c.awaitInSync()
		if first, _, err := f.logs.Bounds(); err != nil || first < 600 {
			t.Errorf("the log that ended below the state is still there: it begins at %d, %v", first, err)
		}
		if v, err := f.read("k7", command.ReadOptions{Mode: command.ReadConsistent}); err != nil || v != "587" {
			t.Errorf("k7 is %q, %v", v, err)
		}
	})
}

// Initial voters that cannot form a cluster keep reporting which peers are missing and which
// settings conflict.
func TestBootstrap_ReportsWhyClusterCannotForm(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := &cluster{t: t, members: map[string]*member{}}
		away := "away:8300"
		all := []*member{
			c.prepare("n1", "home", command.RoleVoter, nil), c.prepare("n2", "home", command.RoleVoter, nil), c.prepare("n3", "east", command.RoleVoter, nil),
		}
		for i, expect := range []int{3, 5, 3} {
			all[i].cfg.BootstrapExpect = expect
			all[i].cfg.Home = true
			all[i].cfg.Join = []string{all[0].addr, all[1].addr, all[2].addr, away}
			all[i].start()
		}
		for name, parts := range map[string][]string{
			"n1": {"the cluster has not formed yet: found 1 of 3 initial voters", "n2 was started with --bootstrap-expect 5, this node with 3", "n3 is at site east, this node at home", away},
			"n2": {"found 1 of 5 initial voters", "n1 was started with --bootstrap-expect 3"},
		} {
			var said string
			eventually(t, name+" says what is missing", func() bool {
				said = c.members[name].n.Load().Status().NotReadyBecause
				return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(said, part) })
			})
		}
	})
}

// All initial voters find a voter even if it is in none of their --join lists.
func TestBootstrap_DiscoversVotersThroughPeers(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := &cluster{t: t, members: map[string]*member{}}
		all := []*member{c.prepare("a", "home", command.RoleVoter, nil), c.prepare("b", "home", command.RoleVoter, nil), c.prepare("c", "home", command.RoleVoter, nil)}
		joins := [][]string{{all[1].addr}, {all[0].addr}, {all[0].addr}} // no node lists c
		for i, m := range all {
			m.cfg.BootstrapExpect, m.cfg.Home, m.cfg.Join = 3, true, joins[i]
			m.start()
		}
		for _, m := range all {
			eventually(t, m.name+" is ready", func() bool { return m.n.Load().Status().Ready })
		}
	})
}

// Two initial voters with the same name must not form a cluster with a third, because one of the
// two would remain a permanently dead voter.
func TestBootstrap_RejectsDuplicateVoterNames(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := &cluster{t: t, members: map[string]*member{}}
		all := []*member{c.prepare("a", "home", command.RoleVoter, nil), c.prepare("b", "home", command.RoleVoter, nil), c.prepare("x", "home", command.RoleVoter, nil)}
		for i, m := range all {
			m.cfg.BootstrapExpect, m.cfg.Home, m.cfg.Join = 3, true, []string{all[0].addr}
			if i == 0 {
				m.cfg.Join = []string{all[1].addr, all[2].addr}
			}
		}
		all[2].cfg.Self.Name = "b"
		for _, m := range all {
			m.start()
		}
		eventually(t, "a says what is wrong", func() bool {
			return strings.Contains(all[0].n.Load().Status().NotReadyBecause, "two initial voters are named b")
		})
		if n := all[0].n.Load().Status(); n.Cluster.ID != "" {
			t.Errorf("a cluster was formed: %+v", n)
		}
	})
}

// corruptFSM fails every entry with command.ErrCorrupt while bad is set.
type corruptFSM struct {
	node.FSM
	bad *atomic.Bool
}

func (f corruptFSM) ApplyBatch(l []*raft.Log) []any {
	if f.bad.Load() {
		return slices.Repeat([]any{error(command.ErrCorrupt)}, len(l))
	}
	return f.FSM.ApplyBatch(l)
}

// A leader that needs a repair before it can apply a write must transfer leadership without waiting
// for that write, because the repair may be waiting for the transfer.
func TestStepDown_SucceedsWhenLeaderCannotApply(t *testing.T) {
	simulated(t, func(t *testing.T) {
		bad := map[*member]*atomic.Bool{}
		c := newClusterOf(t, nil, func(m *member) {
			b := new(atomic.Bool)
			bad[m] = b
			m.wrapFSM = func(f node.FSM) node.FSM { return corruptFSM{f, b} }
		})
		leader := c.leader()
		others := c.followersOf(leader)
		bad[leader].Store(true)
		done := make(chan error, 1)
		go func() {
			_, err := leader.put("k", "under way")
			done <- err
		}()
		eventually(t, "others have applied the write", func() bool {
			_, err := others[0].state.Get("k")
			return err == nil
		})
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		if err := leader.n.Load().StepDown(ctx); err != nil {
			t.Fatal(err)
		}
		others[0].mustPut("k", "after it")
		bad[leader].Store(false)
		if err := <-done; err != nil {
			t.Errorf("the write under way: %v", err)
		}
	})
}
