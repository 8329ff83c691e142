package membership

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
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
		synctest.Sleep(0)
		coretest.Equal(t, "servers", serverIDs(l), []string{"n1", "n2"})
		coretest.Equal(t, "disconnected", n.Transport.Did("Disconnect"), []string{"n3"})
	})
}

func TestRemovePeer_SucceedsAtTheNodeThatItStops(t *testing.T) {
	for name, c := range map[string]struct {
		id, address string
		recorded    bool
	}{"by ID": {"n1", "", true}, "by address": {"", "n1.test:8300", true}, "stopped for another reason": {"n1", "", false}} {
		coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
			n.Follow("n2")
			n.Transport.Handle(peerproto.MethodRemove, func(context.Context, string, []byte) ([]byte, error) {
				if c.recorded {
					n.Apply(&command.MemberRemove{ID: n.ID, Permanent: true})
				}
				n.Cancel()
				return nil, command.ErrOutcomeUnknown
			})
			err := l.Roster.RemovePeer(t.Context(), c.id, c.address)
			coretest.Equal(t, name, err == nil, c.recorded)
		})
	}
}
