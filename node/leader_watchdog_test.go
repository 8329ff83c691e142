package node_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/node"
)

// These tests reproduce situations in which hashicorp/raft gets stuck, bypassing Holdfast's
// specific workaround for each. The watchdog must detect the stall and resolve it.

// shortHeartbeat shortens the heartbeat timeout, so that the watchdog acts sooner.
func shortHeartbeat(cfg *node.Config) { cfg.Heartbeat = 300 * time.Millisecond }

// watchdogSteps returns the total number of steps that the cluster's watchdogs have taken.
func (c *cluster) watchdogSteps() (steps uint64) {
	for _, m := range c.members {
		steps += m.n.Load().Counts().Unblocked
	}
	return steps
}

// failedSilence is a silence that began with a failed request, and in which the next request is in flight.
type failedSilence struct{ *silence }

func (s failedSilence) Replication(id string) peerproto.Replication {
	r := s.silence.Replication(id)
	if s.with(raft.ServerID(id)) {
		r.Failure, r.Busy = "connection refused", true
	}
	return r
}

func TestWatchdog_RestartsLeaderThatRejectsAllWrites(t *testing.T) {
	long.Skip(t)
	t.Parallel()
	silences := map[*member]*silence{}
	c := newClusterOf(t, shortHeartbeat, func(m *member) {
		m.wrapTransport = func(tr node.Transport) node.Transport {
			silences[m] = &silence{Transport: tr, ended: make(chan struct{})}
			return failedSilence{silences[m]}
		}
	})
	leader := c.leader()
	target := c.followersOf(leader)[0]
	speak := sync.OnceFunc(func() { close(silences[leader].ended) })
	t.Cleanup(speak) // otherwise the leader's Raft instance cannot shut down
	silences[leader].to.Store(target)
	leader.tr.CloseStreamsTo(target.id.ID)
	leader.mustPut("while", "it is silent")
	var last time.Time
	eventually(t, "one of Raft's own transfers never ends", func() bool {
		err := leader.n.Load().Raft().LeadershipTransferToServer(raft.ServerID(target.id.ID), raft.ServerAddress(target.id.ID)).Error()
		if !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
			last = time.Now()
		}
		return time.Since(last) > 100*time.Millisecond
	})
	// Raft's transfer-in-progress flag outlives the term. On a busy machine, another voter may
	// become the leader before the watchdog has noticed the stall.
	other := c.followersOf(leader)[1]
	if err := other.n.Load().TransferLeader(c.timeoutContext(), other.name); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the leader asks to be started again", func() bool {
		select {
		case err := <-leader.n.Load().Fatal():
			return errors.As(err, new(*node.Restart))
		default:
		}
		if leader.n.Load().Raft().State() != raft.Leader {
			_ = other.n.Load().TransferLeader(c.timeoutContext(), leader.name)
		}
		// If the election that the leader asks for fails, only its restart lets writes through.
		if _, err := other.put("after", "1"); err != nil && len(leader.n.Load().Fatal()) == 0 {
			t.Fatal(err)
		}
		return false
	})
	speak()
	leader.stop()
	leader.startWithRestarts()
	c.awaitInSync()
}

// stuckPipelines is a transport whose replication pipelines to one member block until the
// connections are closed.
type stuckPipelines struct {
	node.Transport

	mu     sync.Mutex // guards the fields below
	to     *member    // the blocked member, or nil
	closed chan struct{}
}

type stuckPipeline struct {
	raft.AppendPipeline
	t  *stuckPipelines
	id raft.ServerID
}

func (s *stuckPipelines) AppendEntriesPipeline(id raft.ServerID, addr raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := s.Transport.AppendEntriesPipeline(id, addr)
	return stuckPipeline{p, s, id}, err
}

func (s *stuckPipelines) CloseStreamsTo(id string) {
	s.Transport.CloseStreamsTo(id)
	s.release()
}

func (s *stuckPipelines) stick(to *member) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.to, s.closed = to, make(chan struct{})
}

func (s *stuckPipelines) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.to != nil {
		close(s.closed)
		s.to = nil
	}
}

func (p stuckPipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.t.mu.Lock()
	stuck, closed := p.t.to != nil && p.t.to.id.ID == string(p.id), p.t.closed
	p.t.mu.Unlock()
	if stuck {
		<-closed
	}
	return p.AppendPipeline.AppendEntries(args, resp)
}

func TestWatchdog_ReconnectsToStalledFollower(t *testing.T) {
	simulated(t, func(t *testing.T) {
		wires := map[*member]*stuckPipelines{}
		c := newClusterOf(t, shortHeartbeat, func(m *member) {
			m.wrapTransport = func(tr node.Transport) node.Transport {
				wires[m] = &stuckPipelines{Transport: tr}
				return wires[m]
			}
		})
		for try := 1; c.watchdogSteps() == 0; try++ {
			leader := c.leader()
			c.awaitInSync()
			wires[leader].stick(c.followersOf(leader)[0])
			c.write("k", fmt.Sprint(try))
			c.awaitInSync()
			wires[leader].release()
			if c.watchdogSteps() == 0 && c.leader() == leader { // a new leader may have sent the entry
				t.Fatal("nobody saw that it stood still")
			}
		}
	})
}

func TestWatchdog_MemberThatRejectsEntriesGetsStateTransfer(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, shortHeartbeat)
		e := c.prepare("e1", "east", command.RoleLearner, shortHeartbeat)
		e.noHoldsEntry = true
		e.start()
		e.waitJoined()
		c.abandoned(e, 3)
		e.start()
		e.awaitRestart()
		c.awaitInSync()
	})
}

func TestWatchdog_LeaderThatAppliesNothingTransfersLeadership(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, gates := gatedCluster(t, 0)
		old := c.settled()
		gates[old.name].close()
		defer gates[old.name].open()
		writesResume(t, c.others(old)...)
		old.waitForReason(notReady, "behind the leader")
	})
}

// The leader's disk may need seconds for large values, and be slower than the other disks. It is
// DiskMonitor, not the watchdog, that decides whether that is too long.
func TestWatchdog_IgnoresLeaderWithBusyDisk(t *testing.T) {
	simulated(t, func(t *testing.T) {
		disks := map[*member]*fakeDisk{}
		c := newClusterOf(t, shortHeartbeat, func(m *member) { disks[m] = m.onFakeDisk() })
		c.awaitInSync()
		leader := c.leader()
		steps := c.watchdogSteps()
		disks[leader].work()
		written := make(chan error, 1)
		go func() {
			_, err := leader.put("large", "1")
			written <- err
		}()
		for end := time.Now().Add(1500 * time.Millisecond); time.Now().Before(end) && c.watchdogSteps() == steps; time.Sleep(5 * time.Millisecond) {
		}
		disks[leader].answer()
		if err := <-written; err != nil {
			t.Error(err)
		}
		if took := c.watchdogSteps() - steps; took > 0 {
			t.Errorf("the watchdog took %d steps", took)
		}
	})
}
