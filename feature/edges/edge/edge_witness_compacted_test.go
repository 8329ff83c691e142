package edge_test

import (
	"errors"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

func TestDiskRevert_PausesLostLocksAfterCompaction(t *testing.T) {
	for _, witness := range []string{"edge", "learner"} {
		t.Run(witness, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				w.KeepHistory(10)
				keep := w.Configure
				w.Configure = func(cfg *agent.Config) { keep(cfg); cfg.LogStore = raftlog.Bolt } // its files are small
				n1 := w.StartHome(1)
				var remote *agenttest.Host
				if witness == "edge" {
					remote = w.StartEdge("shop", n1)
				} else {
					remote = w.StartLearner("shop")
				}
				agenttest.Stop(n1)
				backup := w.TempDir()
				w.Must(os.CopyFS(backup, os.DirFS(n1.Config.DataDir)))
				w.Start(n1)
				session, _, err := n1.KV().CreateSession(w.Ctx, client.Session{})
				w.Must(err)
				last := n1.Put("lock", "held", client.Acquire(session))
				w.AwaitValue(agenttest.SettleTime, "lock", "held", remote)

				w.CutOff("shop")
				agenttest.Stop(n1)
				time.Sleep(time.Minute)
				n1.Config.DataDir = backup
				w.Start(n1)
				for i := range 40 {
					n1.Put("new", strconv.Itoa(i))
					time.Sleep(time.Second)
				}
				w.Within(time.Minute, "history is compacted", func() bool {
					_, _, err := n1.KV().Get(w.Ctx, "new", client.AtRevision(last, time.Second))
					return errors.Is(err, command.ErrCompacted)
				})
				w.Heal()
				w.Within(time.Minute, "all locks are paused", func() bool {
					s, _, _ := n1.KV().ReplicaStatus(w.Ctx)
					return s.LocksPaused > 0
				})
				_, err = n1.KV().SetLockPause(w.Ctx, time.Hour) // the status names single locks only if the pause of all has an end
				w.Must(err)
				w.Within(time.Minute, "the lock is withheld", func() bool {
					s, _, _ := n1.KV().ReplicaStatus(w.Ctx)
					return strings.Contains(s.WithheldKeys, `"lock"`)
				})
			})
		})
	}
}
