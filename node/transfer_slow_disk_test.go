package node_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// In a large state, a flush takes longer than the leader waits for a response. If the response to a Raft
// snapshot waited for the flush of the delta, the leader would send one delta after another for as
// long as there are writes, and never return to the log.
func TestInstallSnapshot_LearnerWithSlowFlushesReturnsToTheLog(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		c := newClusterOf(t, func(cfg *node.Config) { cfg.LogRetention = 1 }, func(m *member) {
			m.logStore = raftlog.Bolt // the WAL can still read trimmed entries of its last segment
		})
		var slow atomic.Bool
		defer slow.Store(false)
		e := c.prepare("e1", "east", command.RoleLearner, nil)
		e.stateDisk = disk.New(t.TempDir(), hclog.NewNullLogger(), nil)
		e.stateDisk.Space = func(string) (uint64, error) { return 1 << 40, nil }
		e.stateDisk.Stepped = func(steps int) {
			if steps == 1 && slow.Load() {
				time.Sleep(5 * time.Second)
			}
		}
		e.start()
		e.waitJoined()
		c.write("k", "before")
		c.awaitInSync()

		if err := e.n.Load().Pause(t.Context()); err != nil {
			t.Fatal(err)
		}
		leader := c.leader()
		for i := range 400 {
			leader.mustPut(fmt.Sprint("missed", i), "v")
		}
		eventually(t, "the leader trims the entries that the learner needs", func() bool {
			first, _, err := leader.logs.Bounds()
			return err == nil && first > e.n.Load().Raft().LastIndex()+1
		})
		slow.Store(true)
		if err := e.replica.Resume(t.Context()); err != nil {
			t.Fatal(err)
		}

		missed := leader.n.Load().Raft().LastIndex()
		eventually(t, "the learner receives the log while writes continue", func() bool {
			leader.mustPut("k", time.Now().String())
			time.Sleep(200 * time.Millisecond) // paces the writes, in virtual time
			return leader.tr.Replication(e.id.ID).Index > missed
		})
		if got := e.tookCopy(); got.Kind != command.CopyDelta {
			t.Errorf("the learner caught up by %+v, want a delta", got)
		}
		c.awaitInSync()
	})
}
