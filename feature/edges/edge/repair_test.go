package edge_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// startCorrupt returns a member, and an edge that is cut off and has lost the given ones of 60 versions of
// "menu". Each takes a second on the link that slowLink restores.
func (w *world) startCorrupt(from, to int) (n1, e *host) {
	n1 = w.startHome(1)
	n1.rewrite("intact", 30, 20_000)
	n1.put("label", "separates the prefix above from the lost range")
	for i := range 60 {
		n1.put("menu", fmt.Sprint("corrupt: ", from <= i && i < to, w.noise(20_000)))
	}
	n1.put("price", "old")
	e = w.startEdge("shop")
	w.awaitHistory(settleTime, "", n1, e)
	w.cutOff("shop")
	stop(e)
	e.corrupt("corrupt: true")
	launch(e)
	w.awaitValue(settleTime, "price", "old", e)
	return n1, e
}

func (w *world) slowLink(e *host) {
	w.heal()
	w.throttle("shop", 20_000)
	w.within(settleTime, "the link is back", func() bool { return e.upstream() != "" })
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
			simulate(t, func(w *world) {
				n1, e := w.startCorrupt(c.from, c.to)
				before, stream := wanBytes(e), e.watch("menu")
				menu := n1.rewrite("menu", 2, 10)
				n1.put("price", "new")
				w.slowLink(e)
				w.awaitValue(5*time.Second, "price", "new", e)
				e.expect("menu", menu)
				if _, err := e.history("intact"); err != nil {
					w.Errorf("the history of an intact key: %v", err)
				}
				w.within(time.Second, "the stream has both changes", func() bool {
					keys, err := stream.result()
					return err == nil && slices.Equal(keys, []string{"menu", "menu"})
				})
				w.within(time.Minute, "half of the history has arrived", func() bool { return e.status().HistoryFrom == 0 || wanBytes(e) > before+600_000 })
				stop(e)
				w.start(e)
				w.awaitHistory(time.Minute, "", n1, e)
				if used := wanBytes(e) - before; used > int64(c.maxBytes) {
					w.Errorf("%d bytes have crossed the WAN", used)
				}
			})
		})
	}
}

func TestRepair_DoesNotWaitForMissedChanges(t *testing.T) {
	simulate(t, func(w *world) {
		n1, e := w.startCorrupt(59, 60)
		n1.rewrite("missed", 60, 20_000)
		w.slowLink(e)
		w.awaitValue(15*time.Second, "menu", n1.get("menu"), e)
		w.awaitHistory(2*time.Minute, "", n1, e)
	})
}

func TestRepair_RestoresTheHistoryOfScatteredKeys(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		for version := range 2 {
			for i := range 160 {
				n1.put(fmt.Sprintf("key/%03d", i), fmt.Sprint("corrupt: ", i%4 == 2*version, w.noise(600)))
			}
		}
		_, _, err := n1.kv().Delete(w.ctx, "key/002")
		w.must(err)
		e := w.startEdge("shop")
		w.awaitHistory(settleTime, "", n1, e)
		stop(e)
		e.corrupt("corrupt: true")
		n1.rewrite("key/006", 2, 10)
		w.start(e)
		w.awaitEqual(settleTime, "", n1, e)
		w.awaitHistory(settleTime, "", n1, e)
	})
}
