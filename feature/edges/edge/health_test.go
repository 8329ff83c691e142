package edge_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
)

func TestConditions_ReachEachLeaderWithoutIdleTraffic(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		east := w.StartLearner("east")
		shop := w.StartSite("shop", 2)
		w.AwaitOneLink(agenttest.SettleTime, shop...)
		remote := append([]*agenttest.Host{east}, shop...)
		traffic := func() int64 {
			time.Sleep(15 * time.Second)
			before := agenttest.WANBytes(remote...)
			time.Sleep(30 * time.Second)
			return agenttest.WANBytes(remote...) - before
		}
		await := func(want int) {
			w.Within(time.Minute, "home lists the nodes", func() bool {
				all, _, err := n1.KV().Conditions(w.Ctx)
				// The cause of a translated sentence would not name the file.
				return err == nil && !all.Partial && want == len(slices.DeleteFunc(all.Conditions, func(c command.Condition) bool {
					return !condition.ChangesSetAside.Is(c) || !strings.Contains(c.Cause, "-1.jsonl")
				}))
			})
		}
		file := func(h *agenttest.Host) string {
			return filepath.Join(h.Config.DataDir, "set-aside-of-another-past-1.jsonl")
		}
		healthy := traffic()
		for _, h := range remote {
			w.Must(os.WriteFile(file(h), []byte("{}"), 0o600))
		}
		await(len(remote))
		if lasting := traffic(); lasting > healthy*11/10 {
			w.Errorf("the sites use %d bytes, and %d without a condition", lasting, healthy)
		}
		if h := n1.Reports()[shop[0].Name].Health; h != nil || east.Status().Health != nil {
			w.Error("an older route shows a node's report")
		}
		for _, pause := range []bool{false, true} {
			if pause {
				for _, h := range remote[:2] {
					_, _, err := h.KV().PauseReplica(w.Ctx)
					w.Must(err)
				}
			}
			agenttest.Stop(n1)
			agenttest.Launch(n1)
			await(len(remote))
		}
		for _, h := range remote {
			w.Must(os.Remove(file(h)))
		}
		await(0)
	})
}
