package core_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestAvailability_ReportsStalledCommitsSoonerIfItKnowsTheCause(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *core.Layer) {
		n.Raft.Uncommitted.Set(1)
		l.Availability.Update(l.Cluster.Links(), time.Now())
		synctest.Sleep(4 * n.Cfg.Heartbeat)
		full := func(r *core.Report) { r.Disk = command.DiskFull }
		n.Report("n2", full)
		coretest.Equal(t, "problem while a majority is healthy", l.Availability.CurrentProblem().Kind, core.NoProblem)
		n.Report("n3", full)
		coretest.Says(t, l.Availability.CurrentProblem().Text, "the disk of n2 is full; the disk of n3 is full")
	})
}

func TestAvailability_RejectsWritesEarlyOnlyAfterALongOutage(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *core.Layer) {
		n.Follow("")
		writeAfter := func(d time.Duration) error {
			synctest.Sleep(d)
			l.Availability.Update(l.Cluster.Links(), time.Now())
			return l.Availability.Await(t.Context())
		}
		l.Availability.RecordProbe(time.Now(), 0, "", command.ErrNoLeader)
		coretest.Must(t, writeAfter(n.Cfg.Wait))
		coretest.Says(t, writeAfter(time.Second), "n1 has been cut off from the home site")
		l.Availability.RecordProbe(time.Now(), n.Raft.CommitIndex(), "", nil)
		coretest.Must(t, writeAfter(0))
	}, coretest.AsLearner)
}

func TestAvailability_RemembersALostWriteUntilOneAsLargeSucceeds(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *core.Layer) {
		const size = 1 << 20
		l.Availability.RecordWrite(size, &core.LostWrite{Leader: "n2", Term: 2, Bytes: size}, command.ErrOutcomeUnknown)
		l.Availability.RecordWrite(size-1, nil, nil)
		coretest.Equal(t, "problem after a smaller write", l.Availability.CurrentProblem().Kind, core.ProblemLink)
		l.Availability.RecordWrite(size, nil, nil)
		coretest.Equal(t, "problem", l.Availability.CurrentProblem().Kind, core.NoProblem)
	}, coretest.AsLearner)
}
