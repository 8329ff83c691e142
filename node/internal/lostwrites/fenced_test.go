package lostwrites

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestDetector_ListsAFencedNodeUntilItsWritesAreResolved(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.SetMember(coretest.Learner("l1", "west"))
		index, term := n.Store.Applied()
		coretest.Must(t, n.Store.BeginEpoch(n.Ctx, epochs.EpochStart{
			Fork: epochs.Fork{Epoch: 2, Site: n.Cfg.Self.Site, Index: index, Term: term}, Term: term + 1, Voter: n.ID,
		}))
		leadAlone(n)
		reportAll := func() {
			for _, name := range []string{"n1", "gone", "l1"} {
				report(t, n, l, command.Witness{Name: name, Epoch: 1, Revision: 1})
			}
		}
		reportAll()
		coretest.Equal(t, "listed", l.LostWrites.FencedNodes(), []string{command.FormerNode + "n1", "gone"})

		rejoined := command.Witness{Name: "gone", Rejoined: true}
		report(t, n, l, l.LostWrites.LimitTrust(command.Hello{MayOnlyLearn: true}, rejoined))
		coretest.Equal(t, "after a learner's claim", len(l.LostWrites.FencedNodes()), 2)
		report(t, n, l, rejoined)
		reportAll()
		coretest.Equal(t, "after repeated reports", l.LostWrites.FencedNodes(), []string{command.FormerNode + "n1"})
	})
}
