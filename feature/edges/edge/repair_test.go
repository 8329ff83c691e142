package edge_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// startCorrupt returns a member, and an edge that is cut off and has lost the given ones of 60 versions of
// "menu". Each takes a second on the link that slowLink restores.
func startCorrupt(w *agenttest.World, from, to int) (n1, e *agenttest.Host) {
	n1 = w.StartHome(1)
	n1.Rewrite("intact", 30, 20_000)
	n1.Put("label", "separates the prefix above from the lost range")
	for i := range 60 {
		n1.Put("menu", fmt.Sprint("corrupt: ", from <= i && i < to, w.Noise(20_000)))
	}
	n1.Put("price", "old")
	e = w.StartEdge("shop")
	awaitHistory(w, agenttest.SettleTime, "", n1, e)
	w.CutOff("shop")
	agenttest.Stop(e)
	e.Corrupt("corrupt: true")
	agenttest.Launch(e)
	w.AwaitValue(agenttest.SettleTime, "price", "old", e)
	return n1, e
}

func makeLinkSlow(w *agenttest.World, e *agenttest.Host) {
	w.Heal()
	w.Throttle("shop", 20_000)
	w.Within(agenttest.SettleTime, "the link is back", func() bool { return e.Upstream() != "" })
}

func TestRepair_DoesNotWaitForALongHistory(t *testing.T) {
	long.Skip(t)
	for name, c := range map[string]struct{ from, to, maxBytes int }{
		"the current version": {59, 60, 60_000},
		"an old version":      {30, 31, 60_000},
		"most old versions":   {5, 55, 1_500_000},
		"all versions":        {0, 60, 1_500_000},
	} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1, e := startCorrupt(w, c.from, c.to)
				before, stream := agenttest.WANBytes(e), e.Watch("menu")
				menu := n1.Rewrite("menu", 2, 10)
				n1.Put("price", "new")
				makeLinkSlow(w, e)
				w.AwaitValue(5*time.Second, "price", "new", e)
				e.Expect("menu", menu)
				if _, err := historyOf(e, "intact"); err != nil {
					w.Errorf("the history of an intact key: %v", err)
				}
				w.Within(time.Second, "the stream has both changes", func() bool {
					keys, err := stream.Result()
					return err == nil && slices.Equal(keys, []string{"menu", "menu"})
				})
				w.Within(time.Minute, "half of the history has arrived", func() bool { return e.Status().HistoryFrom == 0 || agenttest.WANBytes(e) > before+600_000 })
				agenttest.Stop(e)
				w.Start(e)
				awaitHistory(w, time.Minute, "", n1, e)
				if used := agenttest.WANBytes(e) - before; used > int64(c.maxBytes) {
					w.Errorf("%d bytes have crossed the WAN", used)
				}
			})
		})
	}
}

func TestRepair_DoesNotWaitForMissedChanges(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1, e := startCorrupt(w, 59, 60)
		n1.Rewrite("missed", 60, 20_000)
		makeLinkSlow(w, e)
		w.AwaitValue(15*time.Second, "menu", n1.Get("menu"), e)
		awaitHistory(w, 2*time.Minute, "", n1, e)
	})
}

func TestRepair_RestoresTheHistoryOfScatteredKeys(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		for version := range 2 {
			for i := range 160 {
				n1.Put(fmt.Sprintf("key/%03d", i), fmt.Sprint("corrupt: ", i%4 == 2*version, w.Noise(600)))
			}
		}
		_, _, err := n1.KV().Delete(w.Ctx, "key/002")
		w.Must(err)
		e := w.StartEdge("shop")
		awaitHistory(w, agenttest.SettleTime, "", n1, e)
		agenttest.Stop(e)
		e.Corrupt("corrupt: true")
		n1.Rewrite("key/006", 2, 10)
		w.Start(e)
		w.AwaitEqual(agenttest.SettleTime, "", n1, e)
		awaitHistory(w, agenttest.SettleTime, "", n1, e)
	})
}
