package node_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node"
)

// These tests bring back what hashicorp/raft gets stuck in, with what Holdfast does against
// each left out: the watchdog has to see that something stands still, and set it going.

// impatient lets the watchdog act soon.
func impatient(cfg *node.Config) { cfg.Heartbeat = 300 * time.Millisecond }

// unblocked is how many steps the watchdogs of a cluster took.
func (c *cluster) unblocked() (steps uint64) {
	for _, m := range c.members {
		steps += m.n.Load().Counts().Unblocked
	}
	return steps
}

func TestALeaderThatRefusesAllWritesIsReplaced(t *testing.T) {
	t.Parallel()
	silences := map[*memberProgress]*silence{}
	c := newClusterOf(t, impatient, func(m *memberProgress) {
		m.wrapTransport = func(tr node.Transport) node.Transport {
			silences[m] = &silence{Transport: tr, ended: make(chan struct{})}
			return silences[m]
		}
	})
	leader := c.leader()
	target := c.followersOf(leader)[0]
	speak := sync.OnceFunc(func() { close(silences[leader].ended) })
	t.Cleanup(speak) // or the leader's Raft never ends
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
	// Raft's flag of the transfer outlives the term. On a busy machine another voter may lead
	// before anybody has noticed.
	other := c.followersOf(leader)[1]
	if err := other.n.Load().TransferLeader(c.bounded(), other.name); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the leader asks to be started again", func() bool {
		select {
		case err := <-leader.n.Load().Fatal():
			var restart *node.Restart
			return errors.As(err, &restart)
		default:
		}
		if leader.n.Load().Raft().State() != raft.Leader {
			_ = other.n.Load().TransferLeader(c.bounded(), leader.name)
		}
		other.mustPut("after", "1")
		return false
	})
	speak()
	leader.stop()
	leader.startTurning()
	c.level()
}

// stuckPipelines is a transport whose pipelines to one member take nothing more, until the
// connections are closed.
type stuckPipelines struct {
	node.Transport

	mu     sync.Mutex      // guards what follows
	to     *memberProgress // nil: none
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

func (s *stuckPipelines) stick(to *memberProgress) {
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

func TestAFollowerThatGetsNothingMoreIsReachedAnew(t *testing.T) {
	simulated(t, func(t *testing.T) {
		wires := map[*memberProgress]*stuckPipelines{}
		c := newClusterOf(t, impatient, func(m *memberProgress) {
			m.wrapTransport = func(tr node.Transport) node.Transport {
				wires[m] = &stuckPipelines{Transport: tr}
				return wires[m]
			}
		})
		for try := 1; c.unblocked() == 0; try++ {
			leader := c.leader()
			c.level()
			wires[leader].stick(c.followersOf(leader)[0])
			c.write("k", fmt.Sprint(try))
			c.level()
			wires[leader].release()
			if c.unblocked() == 0 && c.leader() == leader { // else another one has sent it
				t.Fatal("nobody saw that it stood still")
			}
		}
	})
}

func TestAMemberThatRefusesTheLogTakesACopy(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, impatient)
		e := c.prepare("e1", "east", command.RoleLearner, impatient)
		e.noHoldsEntry = true
		e.start()
		e.waitJoined()
		c.abandoned(e, 3)
		e.start()
		e.startAgain()
		c.level()
	})
}

func TestWatchdog_LeaderThatAppliesNothingTransfersLeadership(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, gates := gatedCluster(t, 0)
		old := c.settled()
		gates[old.name].close()
		defer gates[old.name].open()
		writesResume(t, c.others(old)...)
		old.says(notReady, "behind the leader")
	})
}

// A disk may take seconds for large values, longer than those of others. Whether it takes too
// long says who watches the disk.
func TestALeaderWhoseDiskIsAtWorkIsLeftAlone(t *testing.T) {
	simulated(t, func(t *testing.T) {
		disks := map[*memberProgress]*fakeDisk{}
		c := newClusterOf(t, impatient, func(m *memberProgress) { disks[m] = m.onFakeDisk() })
		c.level()
		leader := c.leader()
		steps := c.unblocked()
		disks[leader].work()
		written := make(chan error, 1)
		go func() {
			_, err := leader.put("large", "1")
			written <- err
		}()
		for end := time.Now().Add(1500 * time.Millisecond); time.Now().Before(end) && c.unblocked() == steps; time.Sleep(5 * time.Millisecond) {
		}
		disks[leader].answer()
		if err := <-written; err != nil {
			t.Error(err)
		}
		if took := c.unblocked() - steps; took > 0 {
			t.Errorf("the watchdog took %d steps", took)
		}
	})
}
