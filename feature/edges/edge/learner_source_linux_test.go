package edge_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// The first learner has no room to fetch history after its repair, so it cannot send a copy to the second.
func TestLearner_FetchesANewCopyFromAnotherMemberIfOneRefuses(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.add("n1", home, command.RoleVoter)
		n1.cfg.LogStore, n1.cfg.BootstrapExpect = raftlog.Bolt, 1
		w.start(n1)
		first := w.add("east-1", "east", command.RoleLearner, n1)
		onDisk(first, "200m")
		first.cfg.Disk.Reserve = 128 << 20
		learners := []*host{first, w.add("east-2", "east", command.RoleLearner, first, n1)}
		for _, h := range learners {
			h.cfg.LogStore = raftlog.Bolt
			w.start(h)
		}
		for i := range 60 {
			n1.put("key", fmt.Sprint(i, strings.Repeat(".", 100<<10)))
		}
		for _, h := range learners {
			stop(h)
			w.must(os.WriteFile(filepath.Join(h.cfg.DataDir, datadir.StateFile), make([]byte, 1<<16), 0o600))
			n1.put("key", h.cfg.Node)
			launch(h)
			w.awaitValue(2*time.Minute, "key", h.cfg.Node, h)
		}
	})
}

func TestLearner_WithoutDataWaitsForItsDisk(t *testing.T) {
	for _, disk := range []string{"read-only", "full"} {
		t.Run(disk, func(t *testing.T) {
			simulate(t, func(w *world) {
				n1 := w.add("n1", home, command.RoleVoter)
				n1.cfg.LogStore, n1.cfg.BootstrapExpect = raftlog.Bolt, 1
				w.start(n1)
				h := w.add("east-1", "east", command.RoleLearner, n1)
				h.cfg.LogStore = raftlog.Bolt
				dir := onDisk(h, "400m")
				w.start(h)
				n1.put("key", "value")
				stop(h)
				w.must(os.Truncate(filepath.Join(h.cfg.DataDir, datadir.StateFile), 0))
				repair := func() { h.remount(0) }
				if disk == "full" {
					repair = h.breakDisk(dir, disk)
				} else {
					h.remount(syscall.MS_RDONLY)
				}
				launch(h)
				time.Sleep(time.Minute)
				repair()
				w.awaitValue(2*time.Minute, "key", "value", h)
			})
		})
	}
}
