package node_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

func TestDivergence_KeepsTheReplicaUntilItsChangesAreSetAside(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		e1 := c.add("e1", "east", command.RoleLearner)
		e1.stop()
		e1.injectDivergence()
		e1.wrapState = nil
		var attempts atomic.Int32
		var hasRoom atomic.Bool
		e1.cfg.SetAside = func(context.Context, uint64) error {
			attempts.Add(1)
			if !hasRoom.Load() {
				return syscall.ENOSPC
			}
			return nil
		}
		e1.start()
		c.write("a", "right")
		eventually(t, "the repair waits for the file", func() bool { return attempts.Load() > 1 })
		if err := c.leader().n.Load().OfferTransfer(t.Context(), e1.id.ID); err == nil {
			t.Error("the learner has accepted the leader's state transfer without saving its changes")
		}
		hasRoom.Store(true)
		eventually(t, "the replica is repaired", func() bool {
			v, _ := e1.read("a", command.ReadOptions{Mode: command.ReadStale})
			return v == "right"
		})
	})
}

func TestLearner_RecognizesARevertAfterCompaction(t *testing.T) {
	long.Skip(t)
	for name, tc := range map[string]struct {
		trimmed, reverted bool
	}{
		"continues from the log": {reverted: true},
		"needs a state transfer": {trimmed: true, reverted: true},
		"merely behind":          {trimmed: true},
	} {
		t.Run(name, func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				c := newCluster(t, func(cfg *node.Config) {
					if tc.trimmed {
						cfg.LogRetention = 1
					}
				})
				e1 := c.add("e1", "east", command.RoleLearner)
				c.write("a", "as saved")
				c.awaitInSync()
				common := e1.state.Revision()
				revert := c.saveHome()
				time.Sleep(time.Second)
				c.write("a", "lost")
				c.awaitInSync()
				last := e1.state.Revision()
				e1.stop()
				for _, name := range home {
					c.members[name].stop()
				}
				time.Sleep(time.Minute)
				if tc.reverted {
					revert()
				}
				for _, name := range home {
					c.members[name].logStore = raftlog.Bolt // raft-wal can still read trimmed entries
					c.members[name].start()
				}
				for i := range 600 {
					c.write("b", fmt.Sprint(i))
				}
				if _, err := c.leader().n.Load().Propose(t.Context(), &command.Compact{Revision: common + 500}); err != nil {
					t.Fatal(err)
				}
				for _, m := range c.others(e1) {
					if err := m.n.Load().Raft().Snapshot().Error(); err != nil {
						t.Fatal(err)
					}
				}
				e1.start()
				if !tc.reverted {
					eventually(t, "the replica equals the leader's", func() bool { return e1.state.Head().Lineage == c.leader().state.Head().Lineage })
					return
				}
				e1.endsOutdated(command.ErrAhead)
				if e1.state.Revision() != last {
					t.Error("the learner has applied new entries on top of the lost writes")
				}
			})
		})
	}
}

func TestRepair_SetsLostChangesAsideBeforeItFetchesAnything(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		e1 := c.add("e1", "east", command.RoleLearner)
		c.write("a", "as saved")
		c.awaitInSync()
		revert := c.saveHome()
		c.write("a", "lost")
		c.awaitInSync()
		e1.stop()
		for _, name := range home {
			c.members[name].stop()
		}
		revert()
		for _, name := range home {
			c.members[name].start()
		}
		for i := range 50 {
			c.write("b", fmt.Sprint(i))
		}
		var tried, replaced atomic.Bool
		s := &corruptState{found: make(chan struct{}, 1), swapped: func() { replaced.Store(true) }}
		e1.wrapState = func(inner node.State) node.State { s.State = inner; s.corrupt(); return s }
		e1.cfg.SetAside = func(context.Context, uint64) error {
			tried.Store(true)
			return syscall.ENOSPC
		}
		e1.start()
		time.Sleep(time.Minute)
		if !tried.Load() || replaced.Load() || s.copies.Load() > 0 {
			t.Errorf("tried to save the changes: %v; replaced the state: %v; partial transfers: %d", tried.Load(), replaced.Load(), s.copies.Load())
		}
	})
}
