package edge_test

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestLearner_WithUnwritableDiskReportsAndForwards(t *testing.T) {
	long.Skip(t)
	for cause, events := range map[string][]string{
		"read-only": {"replaced voter", "promotion and new leader"},
		"no space":  {"restarted voter", "promotion"},
	} {
		for _, event := range events {
			t.Run(cause+"/"+event, func(t *testing.T) {
				simulate(t, func(w *world) {
					old := w.startHomeForRecovery("east")
					east, h := w.startLearner("east"), w.add("shop1", "shop", command.RoleLearner)
					dir := onDisk(h, "32m")
					w.start(h)
					time.Sleep(2 * time.Second)
					if cause == "read-only" {
						stop(h)
						h.remount(syscall.MS_RDONLY)
						launch(h)
					} else {
						for i := range 8 { // the learner releases its ballast
							_ = os.WriteFile(filepath.Join(dir, strings.Repeat("f", i+1)), make([]byte, 32<<20), 0o600)
							old.put("large", w.noise(400_000))
							time.Sleep(time.Second)
						}
					}
					time.Sleep(5 * time.Second)
					switch event {
					case "restarted voter":
						stop(old)
						w.start(old)
					case "replaced voter":
						w.replaceVoter()
					case "promotion", "promotion and new leader":
						stop(old)
						w.promote(east)
					}
					if event == "promotion and new leader" {
						next := w.add("east2", "east", command.RoleVoter)
						next.cfg.Home, next.cfg.LeaderPriority = true, 10
						w.start(next)
						w.within(3*time.Minute, "east2 leads", func() bool { return w.leader() == next })
					}
					time.Sleep(15 * time.Second)
					h.expectFailedButForwarding(cause)
				})
			})
		}
	}
}
