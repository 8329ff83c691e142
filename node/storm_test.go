package node_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/node"
)

// storm sends writes through all nodes while leaders fail. Each write creates a unique key if it is
// absent, so a write that is applied twice reports failure although the key was created.
type storm struct {
	c      *cluster
	ctx    context.Context
	stop   context.CancelFunc
	wg     sync.WaitGroup
	down   map[*member]*semaphore.Weighted // shared by writes; taken whole to stop a member
	last   atomic.Int64
	writes atomic.Int64 // writes that returned true
	repeat atomic.Int64 // writes that returned false
	failed atomic.Pointer[error]
	gates  map[string]*gate
}

// newStorm starts a cluster of three voters and a learner, without any clients yet.
func newStorm(t *testing.T, wrap func(node.Transport) node.Transport) *storm {
	c := &cluster{t: t, members: map[string]*member{}}
	s := &storm{c: c, down: map[*member]*semaphore.Weighted{}, gates: map[string]*gate{}}
	c.firstVoters()
	c.prepare("e1", "east", command.RoleLearner, nil)
	for _, m := range c.members {
		s.gates[m.name] = m.gated()
		s.down[m] = semaphore.NewWeighted(writers)
		m.wrapTransport = wrap
		m.start()
	}
	for _, m := range c.members {
		m.waitJoined()
	}
	s.ctx, s.stop = context.WithCancel(t.Context())
	return s
}

// writers is the number of clients that write through each member.
const writers = 8

// through starts clients that write through a member.
func (s *storm) through(m *member) {
	for range writers {
		s.wg.Go(func() {
			for s.down[m].Acquire(s.ctx, 1) == nil {
				s.write(m)
				s.down[m].Release(1)
				time.Sleep(time.Millisecond)
			}
		})
	}
}

func (s *storm) write(m *member) {
	w := &command.Put{Key: fmt.Sprint("w/", s.last.Add(1)), Value: []byte("x"), Mode: command.PutCAS}
	switch res, err := m.n.Load().Propose(s.c.t.Context(), w); {
	case err != nil:
		err = fmt.Errorf("%s through %s: %w", w.Key, m.name, err)
		s.failed.CompareAndSwap(nil, &err)
	case res.OK:
		s.writes.Add(1)
	default:
		s.repeat.Add(1)
	}
}

// awaitWrites waits until 100 more writes have succeeded, or one has failed.
func (s *storm) awaitWrites() {
	before := s.writes.Load()
	eventually(s.c.t, "writes go on", func() bool { return s.writes.Load() > before+100 || s.failed.Load() != nil })
}

// run calls the function harm with the current leader once per round, to inject a fault. It then
// stops the clients.
func (s *storm) run(rounds int, harm func(round int, leader *member)) {
	for i := range rounds {
		s.awaitWrites()
		harm(i, s.c.leader())
	}
	s.awaitWrites()
	s.stop()
	s.wg.Wait()
	s.c.awaitInSync()
}

// check verifies that each write was applied exactly once, and that its client got that result.
func (s *storm) check() {
	t := s.c.t
	if err := s.failed.Load(); err != nil {
		t.Errorf("a write has no outcome: %v", *err)
	}
	if n := s.repeat.Load(); n > 0 {
		t.Errorf("%d of %d writes were carried out twice", n, s.last.Load())
	}
	view, err := s.c.leader().n.Load().View()
	if err != nil {
		t.Fatal(err)
	}
	defer view.Close()
	keys := int64(0)
	if err := view.ScanKeys("w/", "", func(string, uint64) bool { keys++; return true }); err != nil {
		t.Fatal(err)
	}
	if keys != s.writes.Load() {
		t.Errorf("%d writes were acknowledged, %d keys are there", s.writes.Load(), keys)
	}
}

// handOver, isolate and kill are the faults that a storm inflicts on a leader.
func (s *storm) handOver(leader *member) {
	ctx, cancel := context.WithTimeout(s.c.t.Context(), testTimeout)
	defer cancel()
	if err := leader.n.Load().StepDown(ctx); err != nil {
		s.c.t.Errorf("hand over: %v", err)
	}
}

func (s *storm) isolate(leader *member) {
	leader.cutFrom(s.c.others(leader)...)
	s.awaitWrites() // under a new leader
	leader.heal()
}

// isolateBehind isolates a leader after the followers have applied writes that it has not. Those
// writes have taken effect, but the leader cannot respond to them.
func (s *storm) isolateBehind(leader *member) {
	gate := s.gates[leader.name]
	gate.close()
	defer gate.open()
	eventually(s.c.t, "the followers hold what the leader has under way", func() bool {
		if !gate.holds() {
			return false
		}
		has, _ := leader.state.Applied()
		for _, m := range s.c.followersOf(leader) {
			if holds, _ := m.state.Applied(); holds <= has {
				return false
			}
		}
		return true
	})
	s.isolate(leader)
}

// kill stops the leader without a leadership transfer, and starts it again once writes have
// resumed.
func (s *storm) kill(leader *member) {
	if err := s.down[leader].Acquire(s.c.t.Context(), writers); err != nil {
		s.c.t.Fatal(err)
	}
	defer s.down[leader].Release(writers)
	leader.stop()
	s.awaitWrites()
	leader.start()
}

func TestPropose_AppliesOnceAcrossLeaderFailures(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		s := newStorm(t, nil)
		for _, m := range s.c.members {
			s.through(m)
		}
		s.run(8, func(round int, leader *member) {
			[]func(*member){s.handOver, s.isolate, s.isolateBehind, s.kill}[round%4](leader)
		})
		s.check()
	})
}

// hasty is a faulty transport that reports every unknown outcome as a write that did not happen.
type hasty struct{ node.Transport }

func (h hasty) Call(ctx context.Context, to string, method uint8, req []byte) ([]byte, error) {
	b, err := h.Transport.Call(ctx, to, method, req)
	if errors.Is(err, command.ErrOutcomeUnknown) {
		err = command.ErrNotLeader
	}
	return b, err
}

// This test checks that a storm detects a write that is resent although it may have been applied.
func TestStorm_DetectsPrematureResend(t *testing.T) {
	simulated(t, func(t *testing.T) {
		s := newStorm(t, func(tr node.Transport) node.Transport { return hasty{tr} })
		s.through(s.c.members["e1"])
		s.run(1, func(_ int, leader *member) { s.isolateBehind(leader) })
		if s.repeat.Load() == 0 {
			t.Error("no write says that it was carried out twice")
		}
	})
}

// mute is a transport that loses requests or responses of one method, as if the connection had
// broken.
type mute struct {
	node.Transport
	method uint8
	lose   func() (request, answer bool)
}

func (m mute) Call(ctx context.Context, to string, method uint8, req []byte) ([]byte, error) {
	if method != m.method {
		return m.Transport.Call(ctx, to, method, req)
	}
	request, answer := m.lose()
	if request {
		return nil, command.ErrOutcomeUnknown.With("connection lost")
	}
	b, err := m.Transport.Call(ctx, to, method, req)
	if answer {
		return nil, command.ErrOutcomeUnknown.With("connection lost")
	}
	return b, err
}

// The leader does not change, so no later term reveals the write's outcome.
func TestPropose_AppliesOnceAfterBrokenConnection(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		m := c.prepare("e1", "east", command.RoleLearner, nil)
		var calls atomic.Int64
		m.wrapTransport = func(tr node.Transport) node.Transport {
			return mute{tr, peerproto.MethodPropose, func() (request, answer bool) { n := calls.Add(1); return n%5 == 1, n%5 == 2 }}
		}
		m.start()
		m.waitJoined()
		c.awaitInSync()
		began := c.leader().n.Load().Status().Term
		var wg sync.WaitGroup
		for k := range 8 {
			wg.Go(func() {
				for i := range 20 {
					create := &command.Put{Key: fmt.Sprint("k", k, "/", i), Value: []byte("x"), Mode: command.PutCAS}
					if res, err := m.n.Load().Propose(t.Context(), create); err != nil || !res.OK {
						t.Errorf("%s: %+v, %v", create.Key, res, err)
					}
				}
			})
		}
		wg.Wait()
		if now := c.leader().n.Load().Status().Term; now != began {
			t.Errorf("the leader has changed: term %d became %d", began, now)
		}
		if calls.Load() < 160*6/5 {
			t.Errorf("%d calls for 160 writes: none was sent again", calls.Load())
		}
	})
}

func TestPropose_ReturnsWhenContextIsDone(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		leader := c.leader()
		leader.cutFrom(c.followers()...)
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		began := time.Now()
		if _, err := leader.n.Load().Propose(ctx, &command.Put{Key: "a"}); err == nil {
			t.Error("acknowledged without a majority")
		}
		if d := time.Since(began); d > time.Second {
			t.Errorf("let go after %v", d)
		}
		leader.heal()
	})
}
