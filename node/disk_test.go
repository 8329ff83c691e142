package node_test

import (
	"errors"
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

// fakeDisk is a node.Disk whose state the test controls.
type fakeDisk struct {
	mu   sync.Mutex
	look nodestatus.Disk
	gate chan struct{} // if not nil, appends block until it is closed
	held atomic.Int32  // number of blocked appends
}

func (d *fakeDisk) Look() nodestatus.Disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.look
}

func (d *fakeDisk) Probe() error {
	if d.Look().State.Down() {
		return errors.New("the disk is down")
	}
	return nil
}

func (d *fakeDisk) is(look nodestatus.Disk) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.look = look
}

// hang marks the disk as stalled, and blocks appends until answer is called.
func (d *fakeDisk) hang() {
	d.is(nodestatus.Disk{State: command.DiskStalled, Call: "append", Stalled: time.Second})
	d.work()
}

// work blocks appends like hang, but does not change the reported state. It simulates a healthy
// disk that is busy.
func (d *fakeDisk) work() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.gate = make(chan struct{})
}

func (d *fakeDisk) answer() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.look = nodestatus.Disk{State: command.DiskOK}
	if d.gate != nil {
		close(d.gate)
		d.gate = nil
	}
}

// hangingLog is a Raft log whose appends block while its fakeDisk hangs.
type hangingLog struct {
	raft.LogStore
	disk *fakeDisk
}

func (l hangingLog) IsMonotonic() bool {
	m, ok := l.LogStore.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

func (l hangingLog) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

func (l hangingLog) StoreLogs(logs []*raft.Log) error {
	l.disk.mu.Lock()
	gate := l.disk.gate
	l.disk.mu.Unlock()
	if gate != nil {
		l.disk.held.Add(1)
		<-gate
		l.disk.held.Add(-1)
	}
	return l.LogStore.StoreLogs(logs)
}

// onFakeDisks starts three voters, each with its own fakeDisk.
func onFakeDisks(t *testing.T) (*cluster, map[*member]*fakeDisk) {
	disks := map[*member]*fakeDisk{}
	c := newClusterOf(t, nil, func(m *member) { disks[m] = m.onFakeDisk() })
	return c, disks
}

func (m *member) onFakeDisk() *fakeDisk {
	d := &fakeDisk{look: nodestatus.Disk{State: command.DiskOK}}
	m.watched = d
	m.wrapLog = func(s raft.LogStore) raft.LogStore { return hangingLog{s, d} }
	m.t.Cleanup(d.answer) // unblock the disk before the member stops
	return d
}

// reported waits until both followers have reported the given disk state to the leader.
func (c *cluster) reported(leader *member, state command.DiskState) {
	c.t.Helper()
	eventually(c.t, "the leader has heard that the disks of the others are "+string(state), func() bool {
		h, err := leader.n.Load().Health(c.t.Context())
		n := 0
		for _, m := range h.Members {
			if m.Disk == state && !m.Leader {
				n++
			}
		}
		return err == nil && n == 2
	})
}

// Raft cannot commit anything without the leader's disk. A client that waits for the blocked entry
// gets its outcome through the next leader.
func TestDiskMonitor_ReplacesLeaderWhoseDiskHangs(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, disks := onFakeDisks(t)
		leader := c.leader()
		others := c.followersOf(leader)
		c.reported(leader, command.DiskOK)
		disks[leader].hang()
		began := time.Now()
		others[0].mustPut("k", "v")
		t.Logf("acknowledged after %v", time.Since(began))
		eventually(t, "it calls itself unfit", func() bool { return leader.n.Load().Ineligible() != nil && !leader.n.Load().MayLead() })
		if _, err := leader.put("k", "by way of the node that hangs"); err != nil {
			t.Errorf("a write at the node that hangs: %v", err)
		}
		if s := leader.n.Load().Status(); s.Ready {
			t.Error("it says that it is ready")
		}
		disks[leader].answer()
		eventually(t, "it follows the new leader", func() bool {
			r := leader.n.Load().Raft()
			_, id := r.LeaderWithID()
			return r.State() == raft.Follower && id != "" && string(id) != leader.id.ID
		})
		eventually(t, "it may lead again, but is not preferred", func() bool {
			return leader.n.Load().MayLead() && leader.n.Load().Disk().State == command.DiskUnsteady
		})
		eventually(t, "its disk is well again", func() bool { return leader.n.Load().Disk().State.Well() })
		eventually(t, "it has what was written meanwhile", func() bool { return leader.state.Revision() == others[0].state.Revision() })
	})
}

// The node cannot learn the outcome. Only a client with an idempotency key can ask another node.
func TestPropose_ReturnsARepeatableWriteEarlyIfTheDiskHangs(t *testing.T) {
	put := &command.Put{Key: "k"}
	for name, c := range map[string]command.Command{"plain": put, "once": &command.Once{Key: "a", Retention: time.Minute, Limit: 1 << 20, Command: put}} {
		t.Run(name, func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				cluster, disks := onFakeDisks(t)
				leader := cluster.leader()
				cluster.reported(leader, command.DiskOK)
				disks[leader].work()
				time.AfterFunc(100*time.Millisecond, func() { disks[leader].is(nodestatus.Disk{State: command.DiskStalled, Stalled: 2 * time.Second}) })
				began := time.Now()
				_, err := leader.n.Load().Propose(t.Context(), c)
				if took := time.Since(began); !errors.Is(err, command.ErrOutcomeUnknown) || (took < time.Second) != (name == "once") {
					t.Errorf("%v after %v", err, took)
				}
				disks[leader].answer()
			})
		})
	}
}

// A follower whose disk hangs is not given leadership, and is not reported as healthy.
func TestStepDown_SkipsVoterWhoseDiskHangs(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, disks := onFakeDisks(t)
		leader := c.leader()
		others := c.followersOf(leader)
		c.reported(leader, command.DiskOK)
		disks[others[0]].is(nodestatus.Disk{State: command.DiskStalled})
		eventually(t, "it is not called healthy", func() bool {
			h, err := leader.n.Load().Health(t.Context())
			for _, m := range h.Members {
				if m.ID == others[0].id.ID {
					return err == nil && !m.Healthy && m.Disk == command.DiskStalled
				}
			}
			return false
		})
		if err := leader.n.Load().StepDown(t.Context()); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the other one leads", func() bool { return others[1].n.Load().Raft().State() == raft.Leader })
	})
}

// If no voter has a better disk, changing the leader gains nothing.
func TestDiskMonitor_KeepsLeaderIfNoDiskIsBetter(t *testing.T) {
	long.Skip(t)
	for _, state := range []command.DiskState{command.DiskSlow, command.DiskFull, command.DiskStalled} {
		t.Run(string(state), func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				c, disks := onFakeDisks(t)
				leader := c.leader()
				bad := nodestatus.Disk{State: state, Latency: 300 * time.Millisecond}
				for _, m := range c.followersOf(leader) {
					disks[m].is(bad)
				}
				c.reported(leader, state)
				disks[leader].is(bad)
				term := leader.n.Load().Raft().CurrentTerm()
				for began := time.Now(); time.Since(began) < time.Second; time.Sleep(10 * time.Millisecond) {
					if r := leader.n.Load().Raft(); r.State() != raft.Leader || r.CurrentTerm() != term {
						t.Fatal("it leads no longer")
					}
				}
			})
		})
	}
}

// Leadership moves to the voter with the better disk, and stays there.
func TestDiskMonitor_TransfersLeadershipToBetterDisk(t *testing.T) {
	long.Skip(t)
	for _, state := range []command.DiskState{command.DiskSlow, command.DiskFull} {
		t.Run(string(state), func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				c, disks := onFakeDisks(t)
				leader := c.leader()
				others := c.followersOf(leader)
				bad := nodestatus.Disk{State: state, Latency: 300 * time.Millisecond}
				c.reported(leader, command.DiskOK)
				disks[others[0]].is(bad)
				eventually(t, "the leader knows of it", func() bool {
					h, err := leader.n.Load().Health(t.Context())
					for _, m := range h.Members {
						if m.ID == others[0].id.ID {
							return err == nil && m.Disk == state
						}
					}
					return false
				})
				disks[leader].is(bad)
				eventually(t, "the voter with the better disk leads", func() bool { return others[1].n.Load().Raft().State() == raft.Leader })
				for range 20 {
					leader.mustPut("k", "v")
				}
				if others[1].n.Load().Raft().State() != raft.Leader {
					t.Error("it leads no longer")
				}
			})
		})
	}
}

// Writes are blocked while the target of a transfer catches up, and even a few entries may be
// large.
func TestBetterDiskVoter_AcceptsLaggingVoterOnlyIfDiskIsFull(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, _ := onFakeDisks(t)
		leader := c.leader()
		c.reported(leader, command.DiskOK)
		for _, when := range []struct {
			state     command.DiskState
			lacking   uint64
			handsOver bool
		}{{command.DiskSlow, 0, true}, {command.DiskSlow, 1, false}, {command.DiskFull, 1, true}} {
			if to := leader.n.Load().BetterDiskVoter(nodestatus.Disk{State: when.state, Latency: time.Second}, when.lacking); (to != "") != when.handsOver {
				t.Errorf("%+v: it hands over to %q", when, to)
			}
		}
	})
}

// Writes must succeed even if a disk fills up again soon after it has recovered.
func TestDiskMonitor_WritesSucceedWhileOtherVotersHaveSpace(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, disks := onFakeDisks(t)
		leader := c.leader()
		c.reported(leader, command.DiskOK)
		for range 3 {
			disks[leader].is(nodestatus.Disk{State: command.DiskFull})
			leader.mustPut("k", "v")
			if leader.n.Load().Raft().State() == raft.Leader {
				t.Error("the full one still leads")
			}
			disks[leader].is(nodestatus.Disk{State: command.DiskOK})
			eventually(t, "it leads again", func() bool { return c.leader().n.Load().TransferLeader(t.Context(), leader.id.ID) == nil })
		}
	})
}

// Not even an operator can transfer leadership to a voter whose disk is full, unless the leader's
// disk is full too.
func TestTransferLeader_RejectsTargetWithFullDisk(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, disks := onFakeDisks(t)
		leader := c.leader()
		others := c.followersOf(leader)
		full := nodestatus.Disk{State: command.DiskFull}
		for _, m := range others {
			disks[m].is(full)
		}
		c.reported(leader, command.DiskFull)
		to := others[0].id.ID
		if err := leader.n.Load().TransferLeader(t.Context(), to); !errors.Is(err, command.ErrNoTarget) || !strings.Contains(err.Error(), "full") {
			t.Errorf("transferred to a full disk: %v", err)
		}
		disks[leader].is(full)
		eventually(t, "it is as good as the others", func() bool { return leader.n.Load().TransferLeader(t.Context(), to) == nil })
	})
}

func TestDiskMonitor_FullDisksRejectOnlyWritesThatAddData(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, disks := onFakeDisks(t)
		leader := c.leader()
		leader.mustPut("k", "v")
		full := nodestatus.Disk{State: command.DiskFull, Free: 1 << 20, Reserve: 16 << 20}
		for _, m := range c.followersOf(leader) {
			disks[m].is(full)
		}
		c.reported(leader, command.DiskFull)
		disks[leader].is(full)
		for _, m := range []*member{leader, c.followersOf(leader)[0]} {
			if _, err := m.put("more", "v"); !errors.Is(err, command.ErrDiskFull) {
				t.Errorf("a put at %s: %v", m.name, err)
			}
			if _, err := m.n.Load().Propose(t.Context(), &command.Stage{ID: "archive", Data: []byte("x")}); !errors.Is(err, command.ErrDiskFull) {
				t.Errorf("a piece of an archive at %s: %v", m.name, err)
			}
			if res, err := m.n.Load().Propose(t.Context(), &command.Delete{Key: "k"}); err != nil || res.Err != nil {
				t.Errorf("a delete at %s: %+v %v", m.name, res, err)
			}
		}
		disks[leader].is(nodestatus.Disk{State: command.DiskOK})
		leader.mustPut("more", "v")
	})
}

// hangingPeers is a node.Logs whose SetPeer blocks while its fakeDisk hangs.
type hangingPeers struct {
	node.Logs
	disk  *fakeDisk
	whose string          // only this peer's record blocks, since real members may connect at any time
	waits chan<- struct{} // closed when SetPeer blocks
}

func (l hangingPeers) SetPeer(id string, seen peerproto.PeerSeen) error {
	l.disk.mu.Lock()
	gate := l.disk.gate
	l.disk.mu.Unlock()
	if gate != nil && id == l.whose {
		close(l.waits)
		<-gate
	}
	return l.Logs.SetPeer(id, seen)
}

func TestCheck_DoesNotBlockOtherPeersWhileDiskHangs(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		m := c.followers()[0]
		m.stop()
		disk := &fakeDisk{}
		disk.is(nodestatus.Disk{State: command.DiskOK})
		t.Cleanup(disk.answer) // otherwise the member could not stop
		m.watched = disk
		waits := make(chan struct{})
		m.wrapLogs = func(l node.Logs) node.Logs { return hangingPeers{l, disk, "new", waits} }
		m.start()
		known := command.Hello{ID: "known", Name: "known", Starts: 1, Incarnation: "1"}
		if err := m.n.Load().Check(known); err != nil {
			t.Fatal(err)
		}
		disk.hang()
		disk.is(nodestatus.Disk{State: command.DiskOK}) // the hang has not been detected yet
		check := func(id, run string) <-chan error {
			done := make(chan error, 1)
			go func() { done <- m.n.Load().Check(command.Hello{ID: id, Name: id, Starts: 1, Incarnation: run}) }()
			return done
		}
		first := check("new", "1")
		returns := func(what string, done <-chan error) (err error) {
			t.Helper()
			select {
			case err = <-done:
			case <-time.After(testTimeout):
				t.Error(what + " is kept waiting")
			}
			return err
		}
		select {
		case <-waits:
		case <-time.After(testTimeout):
			t.Fatal("the record of the first does not wait for the disk")
		}
		if err := returns("who was met before", check("known", "1")); err != nil {
			t.Error(err)
		}
		disk.is(nodestatus.Disk{State: command.DiskStalled})
		if err := returns("who comes while the disk is known to hang", check("newer", "1")); err == nil {
			t.Error("a peer that could not be judged is let in")
		}
		disk.answer()
		if err := returns("who came first", first); err != nil {
			t.Error(err)
		}
	})
}
