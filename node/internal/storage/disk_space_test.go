package storage

import (
	"testing"
	"testing/synctest"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestQuorumIsFull_OnceTheVoterWithSpaceFallsSilent(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Report("n2", withDisk(command.DiskFull))
		n.Report("n3")
		coretest.Equal(t, "full", l.Disk.QuorumIsFull(), false)
		synctest.Sleep(core.ReportTTL)
		n.Report("n2", withDisk(command.DiskFull))
		coretest.Equal(t, "full without n3", l.Disk.QuorumIsFull(), true)
	})
}

func TestQuorumFree_IgnoresTheFullestMinority(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Report("n2", func(r *core.Report) { r.FreeMiB = 10 })
		n.Report("n3", func(r *core.Report) { r.FreeMiB = 50 })
		coretest.Equal(t, "free", l.Disk.QuorumFree(nodestatus.Disk{Free: 90 << 20}), 50<<20)
		coretest.Equal(t, "free if the leader has least", l.Disk.QuorumFree(nodestatus.Disk{Free: 1 << 20}), 1<<20)
	})
}
