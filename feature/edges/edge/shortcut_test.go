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
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// missedBytes is the size of the values that overwriteMenu writes. They take 25 s at slowLink.
const missedBytes, slowLink, fastLink = 40 * 20_000, 32_000, 1_000_000

// overwriteMenu changes "menu" many times, and then "price". It returns the key of each change.
func (h *host) overwriteMenu(price string) []string {
	h.rewrite("menu", 20, missedBytes/40)
	_, _, err := h.kv().Delete(h.w.ctx, "menu")
	h.w.must(err)
	h.rewrite("menu", 20, missedBytes/40)
	h.put("price", price)
	return append(slices.Repeat([]string{"menu"}, 41), "price")
}

func (w *world) awaitEvents(limit time.Duration, s *watch, want ...string) {
	w.Helper()
	w.within(limit, "the stream has every change", func() bool {
		keys, err := s.result()
		w.must(err)
		return slices.Equal(keys, want)
	})
}

func TestEdge_GetsCurrentValuesBeforeMissedChanges(t *testing.T) {
	long.Skip(t)
	for _, outage := range []bool{false, true} {
		t.Run(fmt.Sprintf("outage=%t", outage), func(t *testing.T) {
			simulate(t, func(w *world) {
				n1 := w.startHome(1)
				n1.rewrite("menu", 10, missedBytes/10) // must not be fetched again
				shop := w.startSite("shop", 3)
				w.awaitHistory(settleTime, "", n1, shop...)
				var all, prices []*watch
				for _, h := range shop {
					all, prices = append(all, h.watch("")), append(prices, h.watch("price"))
				}
				if w.throttle("shop", slowLink); outage {
					w.cutOff("shop")
				}
				time.Sleep(10 * time.Second) // pages become small again, and a link that is cut ends
				before, want := wanBytes(shop...), n1.overwriteMenu("new")
				w.heal()
				w.within(settleTime, "the link carries data", func() bool { return wanBytes(shop...) > before+20_000 })
				w.awaitValue(6*time.Second, "price", "new", shop...)
				for i, h := range shop {
					h.expect("menu", n1.get("menu"), client.Consistent())
					w.awaitEvents(time.Second, prices[i], "price")
				}
				w.throttle("shop", fastLink)
				for _, s := range all {
					w.awaitEvents(settleTime, s, want...)
				}
				w.awaitHistory(settleTime, "", n1, shop...)
				if used := wanBytes(shop...) - before; used > missedBytes*5/4 {
					w.Errorf("%d bytes have crossed the WAN for %d bytes of values", used, missedBytes)
				}
			})
		})
	}
}

func TestEdge_CompletesAnInterruptedReplay(t *testing.T) {
	long.Skip(t)
	// Each function returns the keys that it has changed.
	for name, interrupt := range map[string]func(w *world, n1 *host, shop []*host) []string{
		"a restart": func(w *world, _ *host, shop []*host) []string { stop(shop...); w.start(shop...); return nil },
		"another burst": func(w *world, n1 *host, shop []*host) []string {
			defer w.awaitValue(6*time.Second, "price", "newer", shop...)
			return n1.overwriteMenu("newer")
		},
		"an added prefix": func(_ *world, n1 *host, _ []*host) []string {
			n1.limit("shop", "menu", "other", "price")
			n1.w.awaitEqual(6*time.Second, "other", n1, n1.w.at("shop")...)
			return nil
		},
		"a withdrawn prefix": func(_ *world, n1 *host, _ []*host) []string { n1.limit("shop", "menu"); return nil },
		"a new sibling":      func(w *world, _ *host, _ []*host) []string { w.startEdge("shop"); return nil },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				n1 := w.startHome(1)
				n1.limit("shop", "menu", "price")
				n1.rewrite("other", 2, 10)
				shop := w.startSite("shop", 2)
				w.awaitHistory(settleTime, "menu", n1, shop...)
				stream := shop[1].watch("menu")
				w.throttle("shop", slowLink)
				want := n1.overwriteMenu("new")
				w.awaitValue(6*time.Second, "price", "new", shop...)
				want = append(want, interrupt(w, n1, shop)...)
				w.throttle("shop", fastLink)
				w.awaitHistory(settleTime, "menu", n1, w.at("shop")...)
				w.awaitEvents(settleTime, stream, slices.DeleteFunc(want, func(key string) bool { return key != "menu" })...)
			})
		})
	}
}

func TestEdge_ResumesAShortcutOnANewLink(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		e := w.startEdge("shop")
		w.throttle("shop", slowLink)
		n1.rewrite("menu", 100, 20_000)
		n1.fill("item/", 130, 3000)
		n1.put("menu", "last")
		arrived := func() bool { return e.get("menu", client.Stale()) == "last" }
		for links := 0; !arrived(); links++ {
			if links == 6 {
				w.Fatal("the current values never arrive")
			}
			w.flap(e, 200_000, arrived)
		}
		w.heal()
		w.throttle("shop", fastLink)
		w.awaitHistory(settleTime, "", n1, e)
	})
}

func TestEdge_ReportsAStreamAsStaleUntilItsReplayEnds(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		shop := w.startSite("shop", 2)
		ctx, cancel := context.WithCancel(w.ctx)
		defer cancel()
		start, ignore := client.Start{From: n1.put("menu", "first")}, func(client.Event) error { return nil }
		watch := func(prefix string, hosts ...*host) *atomic.Bool {
			stale := new(atomic.Bool)
			cfg := client.Config{HTTP: w.http, OnHealth: func(h client.FollowerHealth) { stale.Store(h.Stale) }}
			for _, h := range hosts {
				cfg.Addresses = append(cfg.Addresses, h.cfg.HTTP)
			}
			c, err := client.New(cfg)
			w.must(err)
			go func() { _ = c.Watch(ctx, prefix, start, ignore) }()
			return stale
		}
		early, unaffected, moving := watch("", shop[0]), watch("price", shop[0]), watch("", shop[0], shop[1], n1)
		w.throttle("shop", slowLink)
		n1.overwriteMenu("new")
		w.awaitValue(6*time.Second, "price", "new", shop...)
		late := watch("", shop...)
		for range 8 {
			if time.Sleep(time.Second); !early.Load() || !late.Load() || unaffected.Load() {
				w.Fatalf("stale: early %t, late %t, unaffected %t", early.Load(), late.Load(), unaffected.Load())
			}
		}
		if moving.Load() {
			w.Error("a watch has not moved to the node that has all changes")
		}
		c, bound := shop[0].kv(), client.MaxStale(8*time.Second)
		_, _, listErr := c.Changes(ctx, "", client.Span{From: start.From}, func(client.Change) error { return nil }, bound)
		if err := c.Watch(ctx, "", start, ignore, bound); !errors.Is(err, command.ErrTooStale) || !errors.Is(listErr, command.ErrTooStale) {
			w.Errorf("with max_stale, a stream ends with %v, and a list with %v", err, listErr)
		}
		w.throttle("shop", fastLink)
		w.within(5*time.Second, "the streams are up to date", func() bool { return !early.Load() && !late.Load() })
	})
}

func TestEdge_KeepsItsStreamsWhenItReturnsToAReplayingSibling(t *testing.T) {
	long.Skip(t)
	for name, meanwhile := range map[string]func(w *world, n1 *host){
		"connected": func(w *world, _ *host) { w.heal() },
		"cut off":   func(w *world, _ *host) { w.heal(); w.cutOff("shop") },
		"a withdrawn prefix": func(w *world, n1 *host) {
			n1.limit("shop", "menu", "price")
			time.Sleep(2 * time.Second)
			w.heal()
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				n1 := w.startHome(1)
				n1.limit("shop", "menu", "other", "price")
				shop := w.awaitOneLink(settleTime, w.startSite("shop", 2)...)
				stream := shop[1].watch("menu")
				w.throttle("shop", slowLink)
				want := n1.overwriteMenu("new")
				w.awaitValue(6*time.Second, "price", "new", shop...)
				w.cut(shop[1:], []*host{n1, shop[0]})
				want = append(want, n1.overwriteMenu("newer")...)
				w.awaitValue(6*time.Second, "price", "newer", shop[0])
				time.Sleep(5 * time.Second) // the link between the edges ends
				meanwhile(w, n1)
				w.cut(shop[1:], []*host{n1})
				w.awaitValue(10*time.Second, "price", "newer", shop[1])
				w.heal()
				w.throttle("shop", fastLink)
				w.awaitEvents(settleTime, stream, slices.DeleteFunc(want, func(key string) bool { return key != "menu" })...)
				w.awaitHistory(settleTime, "menu", n1, shop...)
			})
		})
	}
}
