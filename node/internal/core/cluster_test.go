package core_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestClusterView_LeadsOnlyAfterApplyingTheFirstEntryOfItsTerm(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *core.Layer) {
		n.Raft.Set(raft.Leader, 2, "n1")
		coretest.Equal(t, "taking office", l.Cluster.TakingOffice(), true)
		coretest.Equal(t, "leads in either term", l.Cluster.Leads(1) || l.Cluster.Leads(2), false)
		n.Apply(&command.Term{})
		coretest.Equal(t, "leads", l.Cluster.Leads(2), true)
	})
}

func TestClusterView_PrefersSourcesAtItsOwnSiteForBulkData(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *core.Layer) {
		n.SetMember(coretest.Learner("far", "west"))
		n.SetMember(coretest.Learner("near", "east"))
		n.Follow("n3")
		coretest.Equal(t, "sources", l.Cluster.Sources(), []string{"n3", "n2", "far", "near"})
		coretest.Equal(t, "nearest", l.Cluster.Nearest(), []string{"near", "n3", "n2", "far"})
	}, coretest.AsLearner)
}

func TestClusterView_RemembersADistantLeaderBetweenHeartbeats(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *core.Layer) {
		l.Cluster.RememberLeader()
		n.Raft.Set(raft.Follower, 2, "")
		coretest.Equal(t, "leader without a long link", l.Cluster.LeaderID(), "")
		l.Cluster.SetRoundTrip(time.Second)
		synctest.Sleep(2 * time.Second)
		coretest.Equal(t, "leader", l.Cluster.LeaderID(), "n2")
		synctest.Sleep(2 * time.Second)
		coretest.Equal(t, "leader after the timeout", l.Cluster.LeaderID(), "")
		l.Cluster.SetRoundTrip(time.Minute)
		coretest.Equal(t, "leader after the round trip has grown", l.Cluster.LeaderID(), "")
	}, coretest.AsLearner)
}

func TestClusterView_DoesNotStampWithTheClockOfAnEndedTerm(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *core.Layer) {
		synctest.Sleep(time.Minute)
		n.Put("k", "v")
		synctest.Sleep(time.Minute)
		stamp, _ := l.Cluster.Stamp()
		coretest.Equal(t, "stamp", stamp, command.Stamp(2*time.Minute))
		n.Raft.Set(raft.Leader, 3, "n1")
		stamp, _ = l.Cluster.Stamp()
		coretest.Equal(t, "stamp in a later term", stamp, command.Stamp(time.Minute))
	})
}
