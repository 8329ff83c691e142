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
)

func TestConditions_ReachEachLeaderWithoutIdleTraffic(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		east := w.startLearner("east")
		shop := w.startSite("shop", 2)
		w.awaitOneLink(settleTime, shop...)
		remote := append([]*host{east}, shop...)
		traffic := func() int64 {
			time.Sleep(15 * time.Second)
			before := wanBytes(remote...)
			time.Sleep(30 * time.Second)
			return wanBytes(remote...) - before
		}
		await := func(want int) {
			w.within(time.Minute, "home lists the nodes", func() bool {
				all, _, err := n1.kv().Conditions(w.ctx)
				// The cause of a translated sentence would not name the file.
				return err == nil && !all.Partial && want == len(slices.DeleteFunc(all.Conditions, func(c command.Condition) bool {
					return !condition.ChangesSetAside.Is(c) || !strings.Contains(c.Cause, "set-aside-of-another-past-1")
				}))
			})
		}
		file := func(h *host) string { return filepath.Join(h.cfg.DataDir, "set-aside-of-another-past-1.jsonl") }
		healthy := traffic()
		for _, h := range remote {
			w.must(os.WriteFile(file(h), []byte("{}"), 0o600))
		}
		await(len(remote))
		if lasting := traffic(); lasting > healthy*11/10 {
			w.Errorf("the sites use %d bytes, and %d without a condition", lasting, healthy)
		}
		if h := n1.reports()[shop[0].name].Health; h != nil || east.status().Health != nil {
			w.Error("an older route shows a node's report")
		}
		for _, pause := range []bool{false, true} {
			if pause {
				for _, h := range remote[:2] {
					_, _, err := h.kv().PauseReplica(w.ctx)
					w.must(err)
				}
			}
			stop(n1)
			launch(n1)
			await(len(remote))
		}
		for _, h := range remote {
			w.must(os.Remove(file(h)))
		}
		await(0)
	})
}
