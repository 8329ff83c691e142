package storage

import (
	"context"
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

// promoteWest returns a promotion of the site west that has exactly the node's current entries.
func promoteWest(n *coretest.Node) []epochs.Fork {
	index, term := n.Store.Applied()
	return []epochs.Fork{{Epoch: 2, Site: "west", Index: index, Term: term, Revision: n.Store.Revision(), Committed: n.Store.Revision()}}
}

func TestFence_RestartsIntoAnEpochThatHasAllItsWrites(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		l.Fence.Newer(promoteWest(n))
		coretest.Is(t, n.Facts.FencedOff(), command.ErrStopping)
		l.Fence.Run()
		coretest.Says(t, <-n.Fatal(), "switching to its epoch")

		coretest.Must(t, l.Fence.FollowEpoch(t.Context()))
		_, epoch := n.Identity.Cluster()
		coretest.Equal(t, "epoch", epoch, 2)
		coretest.Equal(t, "last index of the old log", lastInLog(n), 0)
	})
}

func TestFence_KeepsAVoterWithLostWritesOutEvenIfItsDiskFails(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		forks := promoteWest(n)
		n.Put("lost", "v")
		n.Identity.Err.Set(command.ErrDiskFull)
		l.Fence.Newer(forks)
		coretest.Is(t, n.Facts.FencedOff(), command.ErrFenced)
	})
}

func TestFence_DoesNotTrustTheLaterTermOfACompetingHomeSite(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		forks := promoteWest(n)
		forks[0].Term = 9
		n.Put("lost", "v")
		l.Fence.Newer(forks)
		coretest.Is(t, n.Facts.FencedOff(), command.ErrFenced)
	})
}

func TestFence_HasALearnerWithLostWritesRejoin(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		forks := promoteWest(n)
		n.Put("lost", "v")
		l.Fence.Newer(forks)
		l.Fence.Run()
		coretest.Is(t, <-n.Fatal(), command.ErrAhead)
		coretest.Equal(t, "recorded as ahead", n.Identity.Outdated.Get().Ahead, true)
		coretest.Is(t, l.Guard.StateError(), nil)
	}, coretest.AsLearner)
}

func TestFence_ReportsUnappliedLocksUntilTheNewLeaderHasHeard(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		forks := promoteWest(n)
		appendUnapplied(t, n, 1, &command.Put{Key: "lock", Mode: command.PutAcquire, Session: "s"})
		l.Fence.Newer(forks)
		n.Spawn(l.Fence.Run)
		synctest.Sleep(10 * time.Second)
		coretest.Equal(t, "loss reported before the leader has responded", n.Facts.LossReported.Load(), false)

		var locks []string
		n.Transport.Handle(peerproto.MethodWitness, func(ctx context.Context, to string, req []byte) ([]byte, error) {
			var w command.Witness
			err := json.Unmarshal(req, &w)
			for _, lock := range w.Locks {
				locks = append(locks, string(lock.Key))
			}
			return nil, err
		})
		synctest.Sleep(2 * maxReportDelay)
		coretest.Equal(t, "reported locks", locks, []string{"lock"})
		coretest.Equal(t, "loss reported", n.Facts.LossReported.Load(), true)
	})
}

func TestFence_LeavesTheDiskOfAHaltedNodeUnchanged(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		l.Fence.Halt("it was started by mistake", "stop it")
		l.Fence.MarkOutdated(nodestatus.Outdated{Why: "a later finding"})
		l.Fence.Run()
		coretest.Says(t, l.Guard.StateError(), "it was started by mistake; stop it")
		coretest.Equal(t, "record", n.Identity.Outdated.Get(), nil)
		coretest.Equal(t, "restarts", len(n.Fatal()), 0)
	})
}

func TestFence_KeepsTheNewLeaderOutOfADetachedLearnersView(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.ReadOnly = &core.ReadOnly{}
		n.SetMember(coretest.Learner("w1", "west"))
		l.Fence.Newer(promoteWest(n))
		coretest.Equal(t, "addresses", l.Fence.NewHomeAddresses(), []string{"w1.test:8300"})
		n.Transport.Respond(peerproto.MethodPing, core.Pong{Leader: "w2", Term: 9, LeaderAddr: "w2.test:8300"})
		coretest.Is(t, l.Fence.ReportDetached(t.Context(), core.Report{}), command.ErrNoLeader)
		coretest.Equal(t, "new leader", n.Facts.NewLeader.Load().ID, "w2")
		l.Disk.findLeader()
		coretest.Equal(t, "leader for reads", l.Cluster.LeaderID(), "")
	}, coretest.AsLearner)
}
