package service

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

// withoutPilot replaces autopilot.
type withoutPilot struct{}

func (withoutPilot) BeginPilot(uint64) {}
func (withoutPilot) EndPilot()         {}

// elect lets the leader loop begin the next term.
func elect(n *coretest.Node, l *Layer) {
	l.Leadership.raft, l.Leadership.pilots = n.Raft, withoutPilot{}
	n.Follow("")
	n.Raft.Set(raft.Leader, n.Raft.CurrentTerm(), n.ID)
	n.Spawn(l.Leadership.Run)
	synctest.Sleep(0)
}

// clusterTimeIn returns the cluster time that passes during d.
func clusterTimeIn(l *Layer, d time.Duration) time.Duration {
	before := l.Cluster.Tenure().Now()
	synctest.Sleep(d)
	return time.Duration(l.Cluster.Tenure().Now() - before)
}

func TestLeaderLoop_FollowsRaftWithoutNotifications(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Report("n2")
		elect(n, l)
		coretest.Equal(t, "leads", l.Cluster.Leads(2), true)
		coretest.Equal(t, "reports of the earlier term", len(l.Reports.All()), 0)
		n.Raft.Set(raft.Leader, 4, n.ID)
		synctest.Sleep(time.Second)
		coretest.Equal(t, "leads after a reelection", l.Cluster.Leads(4), true)
		n.Raft.Set(raft.Follower, 5, "n2")
		synctest.Sleep(time.Second)
		coretest.Equal(t, "tenure of a follower", l.Cluster.Tenure(), nil)
	})
}

func TestLeaderLoop_StopsClusterTimeWhileCommitsAreStalled(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		elect(n, l)
		coretest.Equal(t, "while idle", clusterTimeIn(l, 5*time.Second), 5*time.Second)
		n.Raft.Uncommitted.Set(1)
		coretest.Equal(t, "while stalled", clusterTimeIn(l, 5*time.Second), core.LeaderServiceTime)
	})
}

func TestLeaderLoop_StopsClusterTimeTemporarilyWhenProbesCease(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		elect(n, l)
		n.Report("n2")
		coretest.Equal(t, "after the last probe", clusterTimeIn(l, core.BlockedPortTimeout), core.VoterSilence)
		coretest.Equal(t, "after the timeout", clusterTimeIn(l, 5*time.Second), 5*time.Second)
	})
}

func TestLeaderLoop_RaisesTheProtocolOnceAllMembersSupportIt(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		upgrade := func(protocol uint32) {
			t.Helper()
			m := n.Store.Members()[0]
			m.Level = protocol
			coretest.Must(t, l.Gate.SubmitOwn(&command.MemberSet{Member: m}))
			synctest.Sleep(time.Second)
		}
		coretest.Equal(t, "after its formation", n.Store.ProtocolUsed(), 0)
		elect(n, l)
		coretest.Equal(t, "before the term's first write", n.Store.ProtocolUsed(), command.MinProtocol)
		upgrade(command.MinProtocol)
		coretest.Equal(t, "with a member of the last release", n.Store.ProtocolUsed(), command.MinProtocol)
		upgrade(command.Protocol)
		coretest.Equal(t, "after the last upgrade", n.Store.ProtocolUsed(), command.Protocol)
		applied, _ := n.Store.Applied()
		synctest.Sleep(time.Minute)
		later, _ := n.Store.Applied()
		coretest.Equal(t, "later entries", later, applied)
	}, func(n *coretest.Node) { n.Cfg.Self.Level = command.MinProtocol - 1 })
}

func TestNewCluster_BeginsWithTheRulesOfItsMembers(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, _ *Layer) {
		coretest.Equal(t, "protocol version", n.Store.ProtocolUsed(), command.Protocol)
	})
}
