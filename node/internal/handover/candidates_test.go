package handover

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestBestCandidate_RanksByDiskThenPriorityThenLog(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		assess(n, l, "n2", "n3")
		for _, c := range []struct {
			n2   core.Report
			want string
		}{
			{core.Report{Disk: command.DiskOK}, "n3"},
			{core.Report{Disk: command.DiskOK, Priority: 1}, "n2"},
			{core.Report{Disk: command.DiskSlow, Priority: 1}, "n3"},
		} {
			n.Report("n2", func(r *core.Report) { *r = c.n2 }) // its log is shorter
			coretest.Equal(t, "candidate", l.Handover.bestCandidate(nil), c.want)
		}
	})
}

func TestBestCandidate_HasDivergedOnlyIfAllVotersSeemTo(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		assess(n, l, "n2", "n3")
		l.Reports.Record("n2", core.Report{Priority: 1}, core.Differs, 0, 0)
		coretest.Equal(t, "candidate", l.Handover.bestCandidate(nil), "n3")
		l.Reports.Record("n3", core.Report{}, core.Differs, 0, 0)
		coretest.Equal(t, "candidate of an outvoted leader", l.Handover.bestCandidate(nil), "n2")
	})
}
