package handover

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	autopilot "github.com/hashicorp/raft-autopilot"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

// assess publishes an assessment by autopilot in which the given members are healthy, and their reports.
func assess(n *coretest.Node, l *Layer, healthy ...string) {
	pilot := autopilot.New(nil, nil)
	state := pilot.GetState()
	state.Healthy, state.FailureTolerance, state.Servers = true, 1, map[raft.ServerID]*autopilot.ServerState{}
	for _, id := range healthy {
		state.Servers[raft.ServerID(id)] = &autopilot.ServerState{Health: autopilot.ServerHealth{Healthy: true}}
		n.Report(id)
	}
	l.Health.Assessor.Store(pilot)
}

// electOnly makes winner the only voter that responds to TimeoutNow.
func electOnly(n *coretest.Node, winner string) {
	n.Transport.OnTimeoutNow.Set(func(id string) error {
		if id != winner {
			return coretest.ErrUnreachable
		}
		n.Follow(id)
		return nil
	})
}

func TestHandover_TriesAnotherVoterAfterOneDeclines(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		electOnly(n, "n3")
		coretest.Must(t, l.Handover.YieldLeadership(t.Context()))
		coretest.Equal(t, "voters asked", n.Transport.Did("TimeoutNow"), []string{"n2", "n3"})
		coretest.Equal(t, "transfers counted", l.Handover.Count.Load(), 1)
	})
}

func write(ctx context.Context, l *Layer) error {
	return coretest.Err(l.Group.Submit(ctx, groupcommit.Write{Encoded: command.Append(nil, &command.Put{Key: "k"})}))
}

func TestHandover_AdmitsWritesWhileTheTargetCatchesUp(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		electOnly(n, "n2")
		before := n.Raft.LastIndex()
		n.Transport.Progress.Set("n2", peerproto.Replication{Term: 1, Index: before - 1})
		done := coretest.Go(func() error { return l.Handover.YieldWithin(Timeout, "n2") })
		coretest.Must(t, write(t.Context(), l))

		n.Transport.Progress.Set("n2", peerproto.Replication{Term: 1, Index: before})
		synctest.Sleep(2 * core.RetryInterval)
		coretest.Equal(t, "elections while the target lacks that write", n.Transport.Did("TimeoutNow"), nil)
		n.Transport.Progress.Set("n2", peerproto.Replication{Term: 1, Index: before + 1})
		coretest.Must(t, <-done)
	})
}

func TestHandover_BlocksWritesOnlyUntilTheElectionHasFailed(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Transport.OnTimeoutNow.Set(func(string) error { return nil })
		done := coretest.Go(func() error { return l.Handover.YieldWithin(Timeout, "n2") })
		coretest.Says(t, l.Handover.YieldWithin(time.Millisecond, "n3"), "another leadership transfer")
		coretest.Is(t, write(t.Context(), l), command.ErrNotLeader)
		coretest.Is(t, <-done, command.ErrNoTarget)
		coretest.Must(t, write(t.Context(), l))
	})
}

func TestHandover_ReportsThatAnotherVoterHasWon(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Transport.OnTimeoutNow.Set(func(string) error { n.Follow("n3"); return nil })
		coretest.Says(t, l.Handover.YieldWithin(Timeout, "n2"), "n3 won the election instead of n2")
	})
}

func TestHandover_RejectsATargetThatCannotTakeOver(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.SetMember(coretest.Learner("l1", "east"))
		assess(n, l, "n1", "n2", "l1")
		n.Report("n2", func(r *core.Report) { r.Disk = command.DiskFull })
		for to, why := range map[string]string{"n9": "not found", "l1": "not a voter", "n2": "is full", "n3": "not healthy"} {
			coretest.Says(t, l.Handover.TransferLeader(t.Context(), to), why)
		}
		coretest.Must(t, l.Handover.TransferLeader(t.Context(), "n1"))
		coretest.Equal(t, "elections", n.Transport.Did("TimeoutNow"), nil)
	})
}

func TestHandover_DoesNotLeadAgainAfterLeaving(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		electOnly(n, "n2")
		coretest.Equal(t, "may lead", l.Handover.MayLead(), true)
		coretest.Must(t, l.Handover.Leave(t.Context()))
		coretest.Equal(t, "leader", l.Cluster.LeaderID(), "n2")
		coretest.Equal(t, "may lead after leaving", l.Handover.MayLead(), false)
	})
}
