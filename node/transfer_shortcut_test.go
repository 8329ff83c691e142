package node_test

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

// Rejected writes take space in the log, but leave nothing in the state.
func TestShortcuts_SendDeltaIfLogIsMuchLarger(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		e := c.add("e1", "east", command.RoleLearner)
		c.write("k", "before")
		c.awaitInSync()
		if err := e.n.Load().Pause(t.Context()); err != nil {
			t.Fatal(err)
		}
		value := make([]byte, 128<<10)
		for range 100 {
			c.propose(&command.Put{Key: "k", Value: value, Mode: command.PutCAS, Index: 1 << 40})
		}
		c.write("k", "after")
		if err := c.leader().n.Load().Raft().Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		c.sees(e, "the leader sees that it is paused", func(r command.Replica) bool { return r.Status == "paused" })
		if err := e.replica.Resume(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := e.tookCopy(); got.Kind != command.CopyDelta || got.Bytes > 1<<20 {
			t.Errorf("it took %+v, and lacked one change", got)
		}
		c.awaitInSync()
		c.write("k", "later")
		c.awaitInSync()
		if v, err := e.read("k", command.ReadOptions{Mode: command.ReadStale}); err != nil || v != "later" {
			t.Errorf("%q, %v", v, err)
		}
		// The state and the log must also be consistent after a restart.
		e.stop()
		e.start()
		c.write("k", "last")
		c.awaitInSync()
	})
}
