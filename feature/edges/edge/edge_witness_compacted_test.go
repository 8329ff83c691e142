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
	"github.com/holdfast-db/holdfast/store/raftlog"
)

func TestRollback_PausesLostLocksAfterCompaction(t *testing.T) {
	for _, witness := range []string{"edge", "learner"} {
		t.Run(witness, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.keepHistory(10)
				keep := w.configure
				w.configure = func(cfg *agent.Config) { keep(cfg); cfg.LogStore = raftlog.Bolt } // its files are small
				n1 := w.startHome(1)
				var remote *host
				if witness == "edge" {
					remote = w.startEdge("shop", n1)
				} else {
					remote = w.startLearner("shop")
				}
				stop(n1)
				backup := w.TempDir()
				w.must(os.CopyFS(backup, os.DirFS(n1.cfg.DataDir)))
				w.start(n1)
				session, _, err := n1.kv().CreateSession(w.ctx, client.Session{})
				w.must(err)
				last := n1.put("lock", "held", client.Acquire(session))
				w.awaitValue(settleTime, "lock", "held", remote)

				w.cutOff("shop")
				stop(n1)
				time.Sleep(time.Minute)
				n1.cfg.DataDir = backup
				w.start(n1)
				for i := range 40 {
					n1.put("new", strconv.Itoa(i))
					time.Sleep(time.Second)
				}
				w.within(time.Minute, "history is compacted", func() bool {
					_, _, err := n1.kv().Get(w.ctx, "new", client.AtRevision(last, time.Second))
					return errors.Is(err, command.ErrCompacted)
				})
				w.heal()
				w.within(time.Minute, "the lock is withheld", func() bool {
					s, _, _ := n1.kv().ReplicaStatus(w.ctx)
					return strings.Contains(s.WithheldKeys, `"lock"`)
				})
			})
		})
	}
}
