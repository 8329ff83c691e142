package membership

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
	"github.com/holdfast-db/holdfast/node/internal/promoter"
)

func startPilot(n *coretest.Node, l *Layer) *pilot {
	manage(n, l)
	l.Pilots.raft = n.Raft
	l.Pilots.BeginPilot(n.Raft.CurrentTerm())
	synctest.Sleep(0)
	return l.Pilots.Pilot.Load()
}

func TestPilot_PromotesOnlyCaughtUpMembersThatMayVote(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		p := startPilot(n, l)
		coretest.Must(t, requestJoin(n, l, coretest.Learner("l1", "home")))
		coretest.Must(t, requestJoin(n, l, coretest.Voter("n4")))
		n.Report("l1")
		coretest.Says(t, p.Promote(n.Ctx, "l1"), "cannot become a voter")
		coretest.Says(t, p.Promote(n.Ctx, "n4"), "has not caught up")
		n.Report("n4")
		coretest.Must(t, p.Promote(n.Ctx, "n4"))
		coretest.Equal(t, "n4 votes", l.Cluster.IsVoter("n4"), true)
	})
}

func TestPilot_RejectsOutdatedDecisions(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		p := startPilot(n, l)
		n.SetMember(coretest.Voter("n4"))
		coretest.Is(t, p.Demote(n.Ctx, "n3"), errOutdated)
		n.Lead()
		coretest.Is(t, p.Demote(n.Ctx, "n3"), command.ErrNotLeader)
	})
}

func TestPilot_DoesNotCountTheSilenceOfAPausedLearner(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.SetMember(coretest.Learner("l1", "east"))
		n.Report("l1")
		synctest.Sleep(time.Hour)
		p := &pilot{runner: &l.Pilots}
		silence := func() time.Duration {
			health, _ := promoter.HealthOf(p.KnownServers()["l1"])
			return health.Silent
		}
		coretest.Equal(t, "silence", silence(), time.Hour)
		n.Transport.Links.Set("l1", nodestatus.Link{Paused: true})
		coretest.Equal(t, "silence while paused", silence(), 0)
	})
}
