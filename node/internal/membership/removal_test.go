package membership

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestRemovePeer_KeepsAMajorityThatResponds(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		manage(n, l, "n3")
		coretest.Says(t, l.Roster.RemovePeer(n.Ctx, "n2", ""), "only 1 of 2 voters respond")
		coretest.Must(t, l.Roster.RemovePeer(n.Ctx, "n3", ""))
		coretest.Equal(t, "servers", serverIDs(l), []string{"n1", "n2"})
	})
}

func TestRemovePeer_DoesNotCountAVoterWhoseDiskHasFailed(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		manage(n, l)
		n.Report("n3", func(r *core.Report) { r.Disk = command.DiskFailed })
		coretest.Says(t, l.Roster.RemovePeer(n.Ctx, "n2", ""), "only 1 of 2 voters respond")
	})
}

func TestRoster_FinishesTheRemovalOfAnEarlierLeader(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		manage(n, l)
		n.Apply(&command.MemberRemove{ID: "n3"})
		n.Lead()
		n.Spawn(l.Joiner.Run)
		coretest.Advance(0)
		coretest.Equal(t, "servers", serverIDs(l), []string{"n1", "n2"})
		coretest.Equal(t, "disconnected", n.Transport.Did("Disconnect"), []string{"n3"})
	})
}
