package edge_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// missedBytes is the size of the values that overwriteMenu writes. They take 25 s at slowLink.
const missedBytes, slowLink, fastLink = 40 * 20_000, 32_000, 1_000_000

// overwriteMenu changes "menu" many times, and then "price". It returns the key of each change.
func overwriteMenu(h *agenttest.Host, price string) []string {
	h.Rewrite("menu", 20, missedBytes/40)
	_, _, err := h.KV().Delete(h.World.Ctx, "menu")
	h.World.Must(err)
	h.Rewrite("menu", 20, missedBytes/40)
	h.Put("price", price)
	return append(slices.Repeat([]string{"menu"}, 41), "price")
}

func awaitEvents(w *agenttest.World, limit time.Duration, s *agenttest.Watch, want ...string) {
	w.Helper()
	w.Within(limit, "the stream has every change", func() bool {
		keys, err := s.Result()
		w.Must(err)
		return slices.Equal(keys, want)
	})
}

func TestEdge_GetsCurrentValuesBeforeMissedChanges(t *testing.T) {
	long.Skip(t)
	for _, outage := range []bool{false, true} {
		t.Run(fmt.Sprintf("outage=%t", outage), func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHome(1)
				n1.Rewrite("menu", 10, missedBytes/10) // must not be fetched again
				shop := w.StartSite("shop", 3)
				awaitHistory(w, agenttest.SettleTime, "", n1, shop...)
				var all, prices []*agenttest.Watch
				for _, h := range shop {
					all, prices = append(all, h.Watch("")), append(prices, h.Watch("price"))
				}
				w.Throttle("shop", slowLink)
				if outage {
					w.CutOff("shop")
				}
				time.Sleep(10 * time.Second) // pages become small again, and a link that is cut ends
				before, want := agenttest.WANBytes(shop...), overwriteMenu(n1, "new")
				w.Heal()
				w.Within(agenttest.SettleTime, "the link carries data", func() bool { return agenttest.WANBytes(shop...) > before+20_000 })
				w.AwaitValue(6*time.Second, "price", "new", shop...)
				for i, h := range shop {
					h.Expect("menu", n1.Get("menu"), client.Consistent())
					awaitEvents(w, time.Second, prices[i], "price")
				}
				w.Throttle("shop", fastLink)
				for _, s := range all {
					awaitEvents(w, agenttest.SettleTime, s, want...)
				}
				awaitHistory(w, agenttest.SettleTime, "", n1, shop...)
				if used := agenttest.WANBytes(shop...) - before; used > missedBytes*5/4 {
					w.Errorf("%d bytes have crossed the WAN for %d bytes of values", used, missedBytes)
				}
			})
		})
	}
}

func TestEdge_CompletesAnInterruptedReplay(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	// Each function returns the keys that it has changed.
	for name, interrupt := range map[string]func(w *agenttest.World, n1 *agenttest.Host, shop []*agenttest.Host) []string{
		"a restart": func(w *agenttest.World, _ *agenttest.Host, shop []*agenttest.Host) []string {
			agenttest.Stop(shop...)
			w.Start(shop...)
			return nil
		},
		"another burst": func(w *agenttest.World, n1 *agenttest.Host, shop []*agenttest.Host) []string {
			defer w.AwaitValue(6*time.Second, "price", "newer", shop...)
			return overwriteMenu(n1, "newer")
		},
		"an added prefix": func(_ *agenttest.World, n1 *agenttest.Host, _ []*agenttest.Host) []string {
			n1.Limit("shop", "menu", "other", "price")
			n1.World.AwaitEqual(6*time.Second, "other", n1, n1.World.At("shop")...)
			return nil
		},
		"a withdrawn prefix": func(_ *agenttest.World, n1 *agenttest.Host, _ []*agenttest.Host) []string {
			n1.Limit("shop", "menu")
			return nil
		},
		"a new sibling": func(w *agenttest.World, _ *agenttest.Host, _ []*agenttest.Host) []string {
			w.StartEdge("shop")
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHome(1)
				n1.Limit("shop", "menu", "price")
				n1.Rewrite("other", 2, 10)
				shop := w.StartSite("shop", 2)
				awaitHistory(w, agenttest.SettleTime, "menu", n1, shop...)
				stream := shop[1].Watch("menu")
				w.Throttle("shop", slowLink)
				want := overwriteMenu(n1, "new")
				w.AwaitValue(6*time.Second, "price", "new", shop...)
				want = append(want, interrupt(w, n1, shop)...)
				w.Throttle("shop", fastLink)
				awaitHistory(w, agenttest.SettleTime, "menu", n1, w.At("shop")...)
				awaitEvents(w, agenttest.SettleTime, stream, slices.DeleteFunc(want, func(key string) bool { return key != "menu" })...)
			})
		})
	}
}

func TestEdge_ResumesAShortcutOnANewLink(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		e := w.StartEdge("shop")
		w.Throttle("shop", slowLink)
		n1.Rewrite("menu", 100, 20_000)
		n1.Fill("item/", 130, 3000)
		n1.Put("menu", "last")
		arrived := func() bool { return e.Get("menu", client.Stale()) == "last" }
		for links := 0; !arrived(); links++ {
			if links == 6 {
				w.Fatal("the current values never arrive")
			}
			flap(w, e, 200_000, arrived)
		}
		w.Heal()
		w.Throttle("shop", fastLink)
		awaitHistory(w, agenttest.SettleTime, "", n1, e)
	})
}

func TestEdge_ReportsAStreamAsStaleUntilItsReplayEnds(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		shop := w.StartSite("shop", 2)
		ctx, cancel := context.WithCancel(w.Ctx)
		defer cancel()
		start, ignore := client.Start{From: n1.Put("menu", "first")}, func(client.Event) error { return nil }
		watch := func(prefix string, hosts ...*agenttest.Host) *atomic.Bool {
			stale := new(atomic.Bool)
			cfg := client.Config{HTTP: w.HTTP, OnHealth: func(h client.FollowerHealth) { stale.Store(h.Stale) }}
			for _, h := range hosts {
				cfg.Addresses = append(cfg.Addresses, h.Config.HTTP)
			}
			c, err := client.New(cfg)
			w.Must(err)
			go func() { _ = c.Watch(ctx, prefix, start, ignore) }()
			return stale
		}
		early, unaffected, moving := watch("", shop[0]), watch("price", shop[0]), watch("", shop[0], shop[1], n1)
		w.Throttle("shop", slowLink)
		overwriteMenu(n1, "new")
		w.AwaitValue(6*time.Second, "price", "new", shop...)
		late := watch("", shop...)
		for range 8 {
			time.Sleep(time.Second)
			if !early.Load() || !late.Load() || unaffected.Load() {
				w.Fatalf("stale: early %t, late %t, unaffected %t", early.Load(), late.Load(), unaffected.Load())
			}
		}
		if moving.Load() {
			w.Error("a watch has not moved to the node that has all changes")
		}
		c, bound := shop[0].KV(), client.MaxStale(8*time.Second)
		_, _, listErr := c.Changes(ctx, "", client.Span{From: start.From}, func(client.Change) error { return nil }, bound)
		if err := c.Watch(ctx, "", start, ignore, bound); !errors.Is(err, command.ErrTooStale) || !errors.Is(listErr, command.ErrTooStale) {
			w.Errorf("with max_stale, a stream ends with %v, and a list with %v", err, listErr)
		}
		w.Throttle("shop", fastLink)
		w.Within(5*time.Second, "the streams are up to date", func() bool { return !early.Load() && !late.Load() })
	})
}

func TestEdge_KeepsItsStreamsWhenItReturnsToAReplayingSibling(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	for name, meanwhile := range map[string]func(w *agenttest.World, n1 *agenttest.Host){
		"connected": func(w *agenttest.World, _ *agenttest.Host) { w.Heal() },
		"cut off":   func(w *agenttest.World, _ *agenttest.Host) { w.Heal(); w.CutOff("shop") },
		"a withdrawn prefix": func(w *agenttest.World, n1 *agenttest.Host) {
			n1.Limit("shop", "menu", "price")
			time.Sleep(2 * time.Second)
			w.Heal()
		},
	} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHome(1)
				n1.Limit("shop", "menu", "other", "price")
				shop := w.AwaitOneLink(agenttest.SettleTime, w.StartSite("shop", 2)...)
				stream := shop[1].Watch("menu")
				w.Throttle("shop", slowLink)
				want := overwriteMenu(n1, "new")
				w.AwaitValue(6*time.Second, "price", "new", shop...)
				w.Cut(shop[1:], []*agenttest.Host{n1, shop[0]})
				want = append(want, overwriteMenu(n1, "newer")...)
				w.AwaitValue(6*time.Second, "price", "newer", shop[0])
				time.Sleep(5 * time.Second) // the link between the edges ends
				meanwhile(w, n1)
				w.Cut(shop[1:], []*agenttest.Host{n1})
				w.AwaitValue(10*time.Second, "price", "newer", shop[1])
				w.Heal()
				w.Throttle("shop", fastLink)
				awaitEvents(w, agenttest.SettleTime, stream, slices.DeleteFunc(want, func(key string) bool { return key != "menu" })...)
				awaitHistory(w, agenttest.SettleTime, "menu", n1, shop...)
			})
		})
	}
}
