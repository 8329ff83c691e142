package core_test

import (
	"os"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestDiskStatus_ProbeFindsFaultsOfADiskThatLooksHealthy(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *core.Layer) {
		for err, want := range map[error]command.DiskState{nil: command.DiskOK, command.ErrDiskFull: command.DiskFull, os.ErrNotExist: command.DiskFailed} {
			n.Disk.ProbeErr.Set(err)
			coretest.Equal(t, "state", l.DiskStatus.ProbeDisk(), want)
		}
	})
}
