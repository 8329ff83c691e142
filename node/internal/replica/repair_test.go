package replica

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

// diverge makes n a follower whose key k differs from its leader's. It returns their last common revision.
func diverge(t *testing.T, n *coretest.Node) (common uint64) {
	leader, _ := newPeer(t, n)
	for node, value := range map[*coretest.Node]string{n: "wrong", leader: "right"} {
		node.Follow("n2")
		common = node.Put("before", "v")
		node.Put("k", value)
		node.Put("after", "v")
	}
	return common
}

func TestRepairer_ReplacesAStateOnlyOnceTheVotersHaveDecided(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		common := diverge(t, n)
		n.Spawn(l.Repairer.Run)
		coretest.Must(t, l.Verifier.ApplyComparison(reportOf(n), core.Disputed))
		synctest.Sleep(10 * time.Second)
		coretest.Equal(t, "disputed value", string(n.Get("k").Value), "wrong")
		coretest.Equal(t, "recorded revision", n.Identity.Diverged(), common+1)

		coretest.Must(t, l.Verifier.ApplyComparison(reportOf(n), core.Differs))
		synctest.Sleep(10 * time.Second)
		coretest.Equal(t, "value", string(n.Get("k").Value), "right")
		coretest.Equal(t, "recorded revision after the repair", n.Identity.Diverged(), 0)
	})
}

func TestRepairer_KeepsAStateUntilItsOwnChangesAreSaved(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		common, saveErr := diverge(t, n), error(command.ErrDiskFull)
		n.Cfg.SetAside = func(_ context.Context, after uint64) error {
			coretest.Equal(t, "start of the saved changes", after, common)
			return saveErr
		}
		coretest.Must(t, l.Verifier.ApplyComparison(reportOf(n), core.Differs))
		coretest.Is(t, l.Repairer.repair(t.Context()), command.ErrDiskFull)
		coretest.Equal(t, "unsaved value", string(n.Get("k").Value), "wrong")
		saveErr = nil
		coretest.Must(t, l.Repairer.repair(t.Context()))
		coretest.Equal(t, "value", string(n.Get("k").Value), "right")
	})
}

func TestRepairer_ReappliesTheEntriesThatItsSourceLacks(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		diverge(t, n)
		n.Put("latest", "v")
		coretest.Must(t, l.Verifier.ApplyComparison(reportOf(n), core.Differs))
		coretest.Must(t, l.Repairer.repair(t.Context()))
		coretest.Equal(t, "repaired value", string(n.Get("k").Value), "right")
		coretest.Equal(t, "latest value", string(n.Get("latest").Value), "v")
	})
}

func TestRepairer_DeposesALeaderThatDiffersFromTheMajority(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Transport.OnTimeoutNow.Set(func(id string) error { n.Follow(id); return nil })
		n.Spawn(l.Repairer.Run)
		other := reportOf(n)
		other.Lineage[0]++
		for i, id := range []string{"n2", "n3"} {
			l.Verifier.RecordReport(id, other, 0)
			synctest.Sleep(time.Second)
			coretest.Equal(t, "leads after the report of "+id, l.Cluster.IsLeader(), i == 0)
		}
	})
}
