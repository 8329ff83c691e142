package agent_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// The first learner has no room to fetch history after its repair, so it cannot send a copy to the second.
func TestLearner_FetchesANewCopyFromAnotherMemberIfOneRefuses(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.Add("n1", agenttest.Home, command.RoleVoter)
		n1.Config.LogStore, n1.Config.BootstrapExpect = raftlog.Bolt, 1
		w.Start(n1)
		first := w.Add("east-1", "east", command.RoleLearner, n1)
		agenttest.OnDisk(first, "200m")
		first.Config.Disk.Reserve = 128 << 20
		learners := []*agenttest.Host{first, w.Add("east-2", "east", command.RoleLearner, first, n1)}
		for _, h := range learners {
			h.Config.LogStore = raftlog.Bolt
			w.Start(h)
		}
		for i := range 60 {
			n1.Put("key", fmt.Sprint(i, strings.Repeat(".", 100<<10)))
		}
		for _, h := range learners {
			agenttest.Stop(h)
			w.Must(os.WriteFile(filepath.Join(h.Config.DataDir, datadir.StateFile), make([]byte, 1<<16), 0o600))
			n1.Put("key", h.Config.Node)
			agenttest.Launch(h)
			w.AwaitValue(2*time.Minute, "key", h.Config.Node, h)
		}
	})
}

func TestLearner_WithoutDataWaitsForItsDisk(t *testing.T) {
	long.Skip(t)
	for _, disk := range []string{"read-only", "full"} {
		t.Run(disk, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.Add("n1", agenttest.Home, command.RoleVoter)
				n1.Config.LogStore, n1.Config.BootstrapExpect = raftlog.Bolt, 1
				w.Start(n1)
				h := w.Add("east-1", "east", command.RoleLearner, n1)
				h.Config.LogStore = raftlog.Bolt
				dir := agenttest.OnDisk(h, "400m")
				w.Start(h)
				n1.Put("key", "value")
				agenttest.Stop(h)
				w.Must(os.Truncate(filepath.Join(h.Config.DataDir, datadir.StateFile), 0))
				repair := func() { h.Remount(0) }
				if disk == "full" {
					repair = h.BreakDisk(dir, disk)
				} else {
					h.Remount(syscall.MS_RDONLY)
				}
				agenttest.Launch(h)
				time.Sleep(time.Minute)
				repair()
				w.AwaitValue(2*time.Minute, "key", "value", h)
			})
		})
	}
}
