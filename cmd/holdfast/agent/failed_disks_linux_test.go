package agent_test

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
)

func TestFailedDisks_AreReportedAsAFailureOfWritesOnlyInAMajority(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.StartHome(3)
		voters := w.Voters
		edge := w.StartEdge("shop", voters[0])
		for i, failed := range voters {
			w.Must(os.Rename(failed.Config.DataDir, failed.Config.DataDir+".gone"))
			w.Within(2*time.Minute, "the disk has failed", func() bool { return failed.Status().Disk == command.DiskFailed })
			for _, h := range append(voters[:3:3], edge) {
				w.Within(time.Minute, fmt.Sprintf("%s tells the truth with %d failed disks", h, i+1), func() bool {
					list, _, err := h.KV().Conditions(w.Ctx)
					return err == nil && len(list.Conditions) > 0 && condition.StopsWrites(list.Conditions[0]) == (i > 0)
				})
			}
		}
	})
}
