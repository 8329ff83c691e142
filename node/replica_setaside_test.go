package node_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestDivergence_KeepsTheReplicaUntilItsChangesAreSetAside(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		e1 := c.add("e1", "east", command.RoleLearner)
		c.write("a", "as saved")
		c.awaitInSync()
		rollBack := c.saveHome()
		c.write("a", "lost")
		c.awaitInSync()
		e1.stop()
		for _, name := range home {
			c.members[name].stop()
		}
		rollBack()
		for _, name := range home {
			c.members[name].start()
		}
		for i := range 50 {
			c.write("b", fmt.Sprint(i))
		}
		var attempts atomic.Int32
		var hasRoom atomic.Bool
		e1.cfg.SetAside = func(context.Context, uint64) error {
			if attempts.Add(1); !hasRoom.Load() {
				return syscall.ENOSPC
			}
			return nil
		}
		e1.start()
		eventually(t, "the repair waits for the file", func() bool { return attempts.Load() > 1 })
		if err := c.leader().n.Load().OfferCopy(t.Context(), e1.id.ID); err == nil {
			t.Error("the learner has accepted the leader's state transfer without saving its changes")
		}
		hasRoom.Store(true)
		eventually(t, "the replica is repaired", func() bool {
			v, _ := e1.read("a", command.ReadOptions{Mode: command.ReadStale})
			return v == "as saved"
		})
	})
}
