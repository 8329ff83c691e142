package status

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

// stateOf returns the state that Sites shows for a member.
func stateOf(t *testing.T, l *Layer, id string) string {
	t.Helper()
	sites, _, err := l.Reporter.Sites(t.Context())
	coretest.Must(t, err)
	for _, site := range sites {
		for _, s := range site.Servers {
			if s.ID == id {
				return s.State
			}
		}
	}
	return ""
}

func TestStatus_LearnerNeedsACompleteReplicaButNoLeader(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Follow("")
		coretest.Says(t, l.Reporter.Status().NotReadyBecause, "not complete")
		n.Store.RecordFresh(time.Now())
		coretest.Equal(t, "ready", l.Reporter.Status().Ready, true)
		n.Cfg.AskLeader = true
		coretest.Equal(t, "ready if reads need the leader", l.Reporter.Status().Ready, false)
	}, coretest.AsLearner)
}

func TestStatus_LearnerWithAFailedDiskIsReadyUnlessItsSiteHasNewerData(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Store.RecordFresh(time.Now())
		n.Disk.Status.Set(nodestatus.Disk{State: command.DiskFailed})
		n.Fail(errors.New("no disk"), false)
		coretest.Equal(t, "ready while alone", l.Reporter.Status().Ready, true)
		n.SetMember(coretest.Learner("l2", "east"))
		coretest.Equal(t, "ready beside another learner", l.Reporter.Status().Ready, false)
		n.Follow("")
		coretest.Equal(t, "ready while cut off", l.Reporter.Status().Ready, true)
	}, coretest.AsLearner)
}

func TestSites_NewLeaderWaitsBeforeItCallsAMemberUnreachable(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		coretest.Equal(t, "at first", stateOf(t, l, "n2"), "unknown")
		synctest.Sleep(nodestatus.SilentAfter + time.Second)
		coretest.Equal(t, "later", stateOf(t, l, "n2"), "unreachable")
		n.Report("n2")
		coretest.Equal(t, "after a report", stateOf(t, l, "n2"), "voter")
	})
}

func TestSites_FallsBackToLocalKnowledgeWithoutTheLeader(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		for id, want := range map[string]string{"n1": "learner", "n2": "leader", "n3": "unknown"} {
			coretest.Equal(t, id, stateOf(t, l, id), want)
		}
	}, coretest.AsLearner)
}

func TestReplicas_CountsWritesSinceTheLastReportOnlyForASilentLearner(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.SetMember(coretest.Learner("l1", "east"))
		n.Report("l1")
		n.Put("k", "v")
		lag := func() uint64 {
			all, err := l.Reporter.Replicas(n.Ctx)
			coretest.Must(t, err)
			coretest.Equal(t, "replicas", len(all), 1)
			return all[0].Lag.Entries
		}
		coretest.Equal(t, "lag", lag(), 0)
		synctest.Sleep(nodestatus.SilentAfter + time.Second)
		coretest.Equal(t, "lag while silent", lag(), 1)
	})
}
