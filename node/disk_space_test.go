package node_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/node"
)

// fullDisk needs 3 MiB more free space to stop counting as full.
var fullDisk = nodestatus.Disk{State: command.DiskFull, Free: 15 << 20, Reserve: 16 << 20}

var roomyDisk = nodestatus.Disk{State: command.DiskOK, Free: 1 << 30, Reserve: 16 << 20}

// withDeletedValues starts three voters, and writes and then deletes mib MiB of values.
func withDeletedValues(t *testing.T, mib int) (*cluster, map[*member]*fakeDisk) {
	c, disks := onFakeDisks(t)
	for _, d := range disks {
		d.is(roomyDisk)
	}
	for i := range 4 * mib {
		c.write(fmt.Sprint("gone/", i), strings.Repeat("v", 256<<10))
	}
	c.propose(&command.DeleteTree{Prefix: "gone/"})
	return c, disks
}

// fillDisks marks all disks as full. It marks the leader's disk last, so that leadership does not
// move.
func (c *cluster) fillDisks(disks map[*member]*fakeDisk, full nodestatus.Disk) {
	leader := c.leader()
	for _, m := range c.followersOf(leader) {
		disks[m].is(full)
	}
	c.reported(leader, command.DiskFull)
	disks[leader].is(full)
}

// pass advances virtual time by d.
func pass(d time.Duration) { <-time.After(d) }

func TestReclaim_FullDisksDropDeletedValuesAndTheLog(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, disks := withDeletedValues(t, 2)
		deleted := c.leader().state.Revision()
		_, last := c.leader().ownLog()
		c.fillDisks(disks, fullDisk)
		pass(10 * time.Second)
		for _, m := range c.members {
			if oldest := m.state.OldestRevision(); oldest <= deleted {
				t.Errorf("%s keeps history from revision %d, and the delete is at %d", m.name, oldest, deleted)
			}
			if first, _ := m.ownLog(); first < last {
				t.Errorf("%s keeps its log from entry %d, and the delete is at %d", m.name, first, last)
			}
		}
		revision := c.leader().state.Revision()
		pass(10 * time.Second)
		if now := c.leader().state.Revision(); now != revision {
			t.Errorf("with nothing left to free, the revision went from %d to %d", revision, now)
		}
	})
}

func TestReclaim_FullDisksKeepHistoryThatWouldFreeTooLittle(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		c, disks := withDeletedValues(t, 1)
		c.fillDisks(disks, fullDisk)
		pass(time.Minute)
		if oldest := c.leader().state.OldestRevision(); oldest > 0 {
			t.Errorf("history before revision %d was dropped, although the disks stay full", oldest)
		}
	})
}

func TestReclaim_OneFullFollowerCostsHistoryOnlyIfThatHelps(t *testing.T) {
	long.Skip(t)
	for mib, helps := range map[int]bool{1: false, 4: true} {
		t.Run(fmt.Sprint(mib, " MiB"), func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				c, disks := withDeletedValues(t, mib)
				disks[c.followers()[0]].is(fullDisk)
				pass(10 * time.Second)
				if oldest := c.leader().state.OldestRevision(); (oldest > 0) != helps {
					t.Errorf("history starts at revision %d", oldest)
				}
			})
		})
	}
}

func TestReclaim_WaitsForARunningJournalButNotForever(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		c, disks := withDeletedValues(t, 2)
		leader := c.leader()
		acknowledge := func(d time.Duration) {
			for began := time.Now(); time.Since(began) < d; pass(time.Second) {
				if _, err := leader.n.Load().AckJournal(t.Context(), "vault", command.JournalAck{Location: "stuck"}); err != nil {
					t.Fatal(err)
				}
			}
		}
		acknowledge(time.Second)
		c.fillDisks(disks, fullDisk)
		acknowledge(20 * time.Second)
		if oldest := leader.state.OldestRevision(); oldest > 0 {
			t.Errorf("history before revision %d was dropped under a running journal", oldest)
		}
		acknowledge(20 * time.Second)
		if leader.state.OldestRevision() == 0 {
			t.Error("a stuck journal keeps the disk full")
		}
	})
}

func TestReclaim_DropsTheChunksOfAnAbandonedRestore(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		c, disks := onFakeDisks(t)
		leader := c.leader()
		c.propose(&command.Stage{ID: "abandoned", Data: []byte("piece")})
		staged := leader.state.Revision()
		pass(50 * time.Second)
		if leader.state.Revision() != staged {
			t.Fatal("the pieces were dropped while a restore could still be running")
		}
		c.fillDisks(disks, fullDisk)
		pass(11 * time.Second)
		if leader.state.Revision() != staged+1 {
			t.Error("the pieces are still there on a full disk")
		}
	})
}

func TestDiskMonitor_RejectsPutsWhileAMajorityIsFull(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, disks := onFakeDisks(t)
		leader := c.leader()
		followers := c.followersOf(leader)
		disks[followers[0]].is(fullDisk)
		pass(time.Second)
		leader.mustPut("k", "v")
		disks[followers[1]].is(fullDisk)
		pass(time.Second)
		if _, err := leader.put("k", "w"); !errors.Is(err, command.ErrDiskFull) {
			t.Errorf("a put that would use up the reserve of a majority: %v", err)
		}
		c.propose(&command.Delete{Key: "k"})
		disks[followers[0]].is(roomyDisk)
		pass(time.Second)
		leader.mustPut("k", "v")
	})
}

func TestPropose_RejectsADeleteThatNeedsMoreSpaceThanIsFree(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, disks := onFakeDisks(t)
		leader := c.leader()
		for prefix := range 10 {
			many := &command.PutMany{}
			for i := range 2000 {
				many.KVs = append(many.KVs, command.KV{Key: fmt.Sprint(prefix, "/", i)})
			}
			c.propose(many)
		}
		c.fillDisks(disks, nodestatus.Disk{State: command.DiskFull, Free: 2 << 20, Reserve: 8 << 20})
		if _, err := leader.n.Load().Propose(t.Context(), &command.DeleteTree{}); !errors.Is(err, command.ErrDiskFull) {
			t.Errorf("a delete that needs more than the space left: %v", err)
		}
		c.propose(&command.DeleteTree{Prefix: "1/"})
	})
}

func TestTrimLog_BoundsFewLargeEntriesInBytes(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		const size = 1 << 20
		c := newCluster(t, func(cfg *node.Config) { cfg.LogRetention = 1 })
		leader := c.leader()
		for range 90 {
			// The entry is large, but the state machine rejects it, which keeps the test cheap.
			if _, err := leader.n.Load().Propose(t.Context(), &command.Stage{ID: "none", Piece: 1, Data: make([]byte, size)}); err != nil {
				t.Fatal(err)
			}
		}
		pass(7 * time.Second) // entries are kept until a flush
		for _, m := range c.members {
			if first, last := m.ownLog(); last-first > 64 || last-first < 60 {
				t.Errorf("%s keeps %d entries of 1 MiB, want about 64", m.name, last-first+1)
			}
		}
	})
}

// A node that cannot append to its log must compare its tokens with the leader's.
func TestCannotApply_IsTrueWhileTheDiskIsFull(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, disks := withDeletedValues(t, 0)
		m := c.followersOf(c.leader())[0]
		for _, d := range []nodestatus.Disk{roomyDisk, fullDisk, roomyDisk} {
			disks[m].is(d)
			if got := m.n.Load().CannotApply(); got != (d.State == command.DiskFull) {
				t.Errorf("got %v with the disk %+v", got, d)
			}
		}
	})
}
