package agent_test

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestLearner_WithUnwritableDiskReportsAndForwards(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	for cause, events := range map[string][]string{
		"read-only": {"replaced voter", "promotion and new leader"},
		"no space":  {"restarted voter", "promotion"},
	} {
		for _, event := range events {
			t.Run(cause+"/"+event, func(t *testing.T) {
				agenttest.Simulate(t, func(w *agenttest.World) {
					old := w.StartHomeForRecovery("east")
					east, h := w.StartLearner("east"), w.Add("shop1", "shop", command.RoleLearner)
					dir := agenttest.OnDisk(h, "32m")
					w.Start(h)
					time.Sleep(2 * time.Second)
					if cause == "read-only" {
						agenttest.Stop(h)
						h.Remount(syscall.MS_RDONLY)
						agenttest.Launch(h)
					} else {
						for i := range 8 { // the learner releases its ballast
							_ = os.WriteFile(filepath.Join(dir, strings.Repeat("f", i+1)), make([]byte, 32<<20), 0o600)
							old.Put("large", w.Noise(400_000))
							time.Sleep(time.Second)
						}
					}
					time.Sleep(5 * time.Second)
					switch event {
					case "restarted voter":
						agenttest.Stop(old)
						w.Start(old)
					case "replaced voter":
						w.ReplaceVoter()
					case "promotion", "promotion and new leader":
						agenttest.Stop(old)
						w.Promote(east)
					}
					if event == "promotion and new leader" {
						next := w.Add("east2", "east", command.RoleVoter)
						next.Config.Home, next.Config.LeaderPriority = true, 10
						w.Start(next)
						w.Within(3*time.Minute, "east2 leads", func() bool { return w.Leader() == next })
					}
					time.Sleep(15 * time.Second)
					h.ExpectFailedButForwarding(cause)
				})
			})
		}
	}
}
