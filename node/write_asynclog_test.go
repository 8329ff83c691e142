package node_test

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
)

// hold blocks appends until the test releases them, while the disk keeps reporting that it is
// healthy.
func (d *fakeDisk) hold() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.gate = make(chan struct{})
}

// waiting returns the number of blocked appends.
func (d *fakeDisk) waiting() int { return int(d.held.Load()) }

// The leader replicates an entry while its own disk is still writing it, but does not commit it
// until that write is done.
func TestAsyncLog_ReplicatesDuringWriteAndCommitsAfterIt(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, disks := onFakeDisks(t)
		leader := c.leader()
		others := c.followersOf(leader)
		leader.mustPut("k", "before")
		disks[leader].hold()
		acknowledged := make(chan error, 1)
		go func() {
			_, err := leader.put("k", "after")
			acknowledged <- err
		}()
		last := leader.n.Load().Raft().LastIndex
		eventually(t, "the others have the entry, and the leader's disk does not", func() bool {
			_, held, err := leader.logs.Bounds()
			return err == nil && held < last() && others[0].n.Load().Raft().LastIndex() == last() && others[1].n.Load().Raft().LastIndex() == last()
		})
		for range 100 { // each read gets the leader's commit index
			v, err := others[0].read("k", command.ReadOptions{Mode: command.ReadConsistent})
			if err != nil || v != "before" {
				t.Fatalf("read %q, %v: it is committed without the leader's disk", v, err)
			}
		}
		select {
		case err := <-acknowledged:
			t.Fatalf("acknowledged without the leader's disk: %v", err)
		default:
		}
		disks[leader].answer()
		if err := <-acknowledged; err != nil {
			t.Fatal(err)
		}
		if s := leader.n.Load().Raft().State(); s != raft.Leader {
			t.Errorf("the leader is %v now", s)
		}
	})
}

// A single voter commits based on its own disk alone, so it must write synchronously.
func TestAsyncLog_SingleVoterWaitsForDisk(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, disks := onFakeDisks(t)
		leader := c.leader()
		for _, m := range c.followersOf(leader) {
			if err := leader.n.Load().RemovePeer(t.Context(), m.id.ID, ""); err != nil {
				t.Fatal(err)
			}
		}
		leader.mustPut("k", "before")
		disks[leader].hold()
		committed := leader.n.Load().Raft().CommitIndex()
		acknowledged := make(chan error, 1)
		go func() {
			_, err := leader.put("k", "after")
			acknowledged <- err
		}()
		eventually(t, "its disk is at work", func() bool { return disks[leader].waiting() > 0 })
		for range 1000 {
			if now := leader.n.Load().Raft().CommitIndex(); now > committed {
				t.Fatalf("entry %d is committed, and nowhere on disk", now)
			}
			leader.n.Load().Status() // only to pass some time
		}
		disks[leader].answer()
		if err := <-acknowledged; err != nil {
			t.Fatal(err)
		}
	})
}
