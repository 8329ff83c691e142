package edge_test

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
)

// digest describes a record, which may be nil, with a hash in place of its value.
func digest(r *command.Record) string {
	if r == nil {
		return ""
	}
	rest := *r
	rest.Value = nil
	return fmt.Sprintf("%v %x", rest, sha256.Sum256(r.Value))
}

// history describes all retained changes under a prefix, or returns the error.
func (h *host) history(prefix string) (all string, err error) {
	_, meta, _ := h.w.voters[0].kv().History(h.w.ctx, prefix+"any", client.Span{}) // for the compaction point
	_, _, err = h.kv().Changes(h.w.ctx, prefix, client.Span{From: meta.Oldest + 1}, func(c client.Change) error {
		all += fmt.Sprintln(c.Index, c.Op, digest(&c.Record), digest(c.Prev), c.Time)
		return nil
	})
	return all, err
}

// awaitHistory waits until the edges have fetched all history, and compares it with the member's.
func (w *world) awaitHistory(limit time.Duration, prefix string, member *host, edges ...*host) {
	w.Helper()
	want, err := member.history(prefix)
	w.must(err)
	for _, h := range edges {
		w.within(limit, h.name+" has all history", func() bool { s := h.status(); return s.Status == "level" && s.HistoryFrom == 0 })
		if got, err := h.history(prefix); got != want {
			w.Errorf("%s has a history of %d bytes and %v, want %d bytes", h, len(got), err, len(want))
		}
	}
}

// rewrite gives a key n versions with incompressible values, and returns the last.
func (h *host) rewrite(key string, n, size int) (value string) {
	for range n {
		value = h.w.noise(size)
		h.put(key, value)
	}
	return value
}

func TestSynchronize_ServesCurrentValuesBeforeHistory(t *testing.T) {
	long.Skip(t)
	simulate(t, func(w *world) {
		const size = 60 * 20_000
		n1 := w.startHome(1)
		n1.put("deleted", "value")
		_, _, err := n1.kv().Delete(w.ctx, "deleted")
		w.must(err)
		n1.fill("small/", 50, 10)
		menu := n1.rewrite("menu", 60, size/60)
		shop := w.addEdges("shop", 2)
		w.throttle("shop", 40_000)
		launch(shop[0])
		w.awaitValue(2*time.Second, "menu", menu, shop[0])
		launch(shop[1])
		w.awaitValue(5*time.Second, "menu", menu, shop[1]) // its registration has to reach the relay first
		for _, h := range shop {
			for _, path := range []string{"history/menu", "changes/?from=1"} {
				if status, body := h.request("GET", "/v1/"+path, "", "", ""); status != 503 || h.status().HistoryFrom == 0 {
					w.Errorf("while %s lacks history, it responds to %s with %d %.100q", h, path, status, body)
				}
			}
		}
		shop[1].put("price", "new")
		shop[1].expect("price", "new", client.Consistent())

		// The backfill continues where a restart has interrupted it.
		w.within(settleTime, "half of the history has arrived", func() bool { return wanBytes(shop...) > size/2 })
		stop(shop...)
		w.start(shop...)
		w.awaitHistory(settleTime, "", n1, shop...)
		if used := wanBytes(shop...); used > size*5/4 {
			w.Errorf("%d bytes have crossed the WAN for %d bytes of values", used, size)
		}
	})
}

func TestSubset_HeldKeysAndRevocationsFlowWhileAPrefixIsAdded(t *testing.T) {
	long.Skip(t)
	simulate(t, func(w *world) {
		n1 := w.startHomeWithACLs()
		n1.limit("shop", "config/")
		n1.put("config/price", "old")
		n1.fill("menu/", 600, 1000)
		n1.rewrite("menu/today", 30, 20_000)
		shop := w.startSite("shop", 2)
		w.awaitHistory(time.Second, "config/", n1, shop...)
		stream := shop[1].watch("config/")
		w.throttle("shop", 30_000)
		n1.limit("shop", "config/", "menu/")
		for _, phase := range []string{"values", "history"} {
			token := n1.createToken(phase, "shop")
			works := func() bool { _, _, err := shop[1].as(token.SecretID).Get(w.ctx, "config/price"); return err == nil }
			w.within(4*time.Second, "a new token works", works)
			_, err := n1.kv().DeleteToken(w.ctx, token.AccessorID)
			w.must(err)
			n1.put("config/price", phase)
			w.awaitValue(3*time.Second, "config/price", phase, shop...)
			if works() {
				w.Errorf("a deleted token works while the site fetches %s", phase)
			}
			n1.put("menu/0000", phase) // has been copied already
			shop[1].expect("config/price", phase, client.Consistent())
			if _, err := shop[1].history("config/"); err != nil {
				w.Errorf("the history of a held prefix, while the site fetches %s: %v", phase, err)
			}
			if s := shop[0].status(); s.Staleness > 3000 || len(s.Edge.Fetching) == 0 && s.HistoryFrom == 0 {
				w.Fatalf("while the site should fetch %s, the relay has the status %+v", phase, s)
			}
			w.awaitEqual(settleTime, "menu/", n1, shop...)
		}
		w.awaitHistory(settleTime, "menu/", n1, shop...)
		if keys, err := stream.result(); err != nil || !slices.Equal(keys, []string{"config/price", "config/price"}) {
			w.Errorf("the stream has delivered %v, %v", keys, err)
		}
	})
}

func TestSynchronize_FinishesHoweverShortHistoryIs(t *testing.T) {
	simulate(t, func(w *world) {
		w.keepHistory(1)
		n1 := w.startHome(1)
		n1.fill("key/", 300, 1000)
		e := w.addEdges("shop", 1)[0]
		w.throttle("shop", 10_000)
		launch(e)
		for began, i := time.Now(), 0; e.status().Staleness < 0 || e.status().Applied == 0; i++ {
			if time.Since(began) > time.Minute {
				w.Fatal("the first copy does not end")
			}
			if key := fmt.Sprintf("key/%04d", i*7%300); i%4 == 0 {
				_, _, err := n1.kv().Delete(w.ctx, key)
				w.must(err)
			} else {
				n1.put(key, w.noise(200))
			}
			time.Sleep(200 * time.Millisecond)
		}
		w.awaitEqual(settleTime, "", n1, e)
	})
}

func TestSynchronize_FetchesOnlyTheKeysThatDiffer(t *testing.T) {
	long.Skip(t)
	// Each function prepares an incident, and returns what makes it happen once the keys have changed.
	for name, prepare := range map[string]func(w *world, n1 *host) func(){
		"a restore": func(_ *world, n1 *host) func() { return n1.save() },
		"an outage that is longer than history": func(w *world, _ *host) func() {
			w.cutOff("shop")
			return func() { time.Sleep(20 * time.Second); w.heal() }
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				const changed = 30
				w.keepHistory(2)
				n1 := w.startHome(1)
				n1.limit("shop", "key/") // makes history record authors, which a restore drops
				n1.fill("key/", 1000, 1000)
				n1.put("key/0495-large", w.noise(200_000))
				e := w.startEdge("shop")
				happen := prepare(w, n1)
				for i := range changed {
					n1.put(fmt.Sprintf("key/%04d", i*33), w.noise(1000))
				}
				n1.put("key/0495-before", "new")
				n1.put("key/0495-later", "new")
				time.Sleep(time.Second)
				before := wanBytes(e)
				happen()
				w.awaitEqual(settleTime, "key/", n1, e)
				if used := wanBytes(e) - before; used > 3*changed*1000 {
					w.Errorf("%d bytes have crossed the WAN for %d values of 1,000 bytes", used, changed)
				}
			})
		})
	}
}

// Between two edges that are otherwise equal, the IDs decide which yields, so the test tries both orders.
func TestSite_JoinsAFirstCopyThatIsUnderWay(t *testing.T) {
	long.Skip(t)
	for first := range 2 {
		simulate(t, func(w *world) {
			const size = 300 * 1000
			n1 := w.startHome(1)
			n1.fill("key/", 300, 1000)
			shop := w.addEdges("shop", 2)
			w.throttle("shop", 30_000)
			launch(shop[first])
			w.within(settleTime, "half of the keys have arrived", func() bool { return wanBytes(shop...) > size/2 })
			launch(shop[1-first])
			w.awaitOneLink(settleTime, shop...)
			if used := wanBytes(shop...); used > size*5/4 {
				w.Errorf("%d bytes have crossed the WAN for %d bytes of values", used, size)
			}
		})
	}
}

func TestSitePolicy_LimitsTheHistoryOfEdges(t *testing.T) {
	long.Skip(t)
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		_, err := n1.kv().SetSitePolicy(w.ctx, command.SitePolicy{Site: "shop", ReadOnly: true, HistoryAge: "1m"})
		w.must(err)
		first := n1.put("menu", "OBSOLETE")
		n1.rewrite("menu", 20, 20_000)
		time.Sleep(2 * time.Minute)
		recent := n1.put("menu", "recent")
		n1.put("menu", "current")
		shop := w.startSite("shop", 2)
		at := func(h *host, revision uint64) error {
			_, _, err := h.kv().Changes(w.ctx, "menu", client.Span{From: revision}, func(client.Change) error { return nil })
			return err
		}
		for _, h := range shop {
			w.within(settleTime, "the edge has recent history", func() bool { return at(h, recent) == nil })
			if err := at(h, first); !errors.Is(err, command.ErrCompacted) || strings.Contains(string(h.disk()), "OBSOLETE") {
				w.Errorf("%s has history from before the limit: %v", h, err)
			}
		}
		if used := wanBytes(shop...); used > 40_000 {
			w.Errorf("%d bytes have crossed the WAN", used)
		}
		stream := shop[1].watch("menu")
		throughout(90*time.Second, 10*time.Second, func() { n1.put("other", "value") })
		n1.put("menu", "last")
		w.awaitValue(time.Second, "menu", "last", shop...)
		if keys, err := stream.result(); err != nil || len(keys) != 1 {
			w.Errorf("the stream has delivered %v, %v", keys, err)
		}
		if !errors.Is(at(shop[1], recent), command.ErrCompacted) || at(n1, first) != nil {
			w.Errorf("a minute later, the edge returns %v and the member %v", at(shop[1], recent), at(n1, first))
		}
	})
}

func TestSubset_HeldKeysFlowWhileALargeValueIsAdded(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		n1.limit("shop", "config/")
		n1.put("config/price", "old")
		image := w.noise(500_000)
		n1.put("menu/image", image)
		e := w.startEdge("shop")
		w.throttle("shop", 20_000)
		before := wanBytes(e)
		n1.limit("shop", "config/", "menu/")
		w.within(settleTime, "the value is on its way", func() bool { return wanBytes(e) > before+100_000 })
		n1.put("config/price", "new")
		w.awaitValue(4*time.Second, "config/price", "new", e)
		w.awaitValue(settleTime, "menu/image", image, e)
	})
}

func TestSubset_HeldKeysFlowWhileAnAddedPrefixIsWritten(t *testing.T) {
	long.Skip(t)
	const size = 600_000
	for name, write := range map[string]func(n1 *host){
		"small values":  func(n1 *host) { n1.fill("menu/", size/1000, 1000) },
		"a large value": func(n1 *host) { n1.put("menu/image", n1.w.noise(size-100_000)) },
	} {
		for when, add := range map[string]func(w *world, n1, e *host){
			"while the site is cut off": func(w *world, n1, e *host) {
				w.cutOff("shop")
				w.within(settleTime, "the link is lost", func() bool { return e.upstream() == "" })
				write(n1)
				n1.limit("shop", "config/", "menu/")
				w.heal()
				w.within(settleTime, "the link is back", func() bool { return e.upstream() != "" })
			},
			"while the prefix is fetched": func(w *world, n1, e *host) {
				before := wanBytes(e)
				n1.limit("shop", "config/", "menu/")
				w.within(settleTime, "the prefix is on its way", func() bool { return wanBytes(e) > before+40_000 })
				write(n1)
			},
		} {
			t.Run(name+" "+when, func(t *testing.T) {
				simulate(t, func(w *world) {
					n1 := w.startHome(1)
					n1.limit("shop", "config/")
					n1.put("config/price", "old")
					n1.fill("menu/old/", 100, 1000)
					e := w.startEdge("shop")
					w.throttle("shop", 30_000)
					before := wanBytes(e)
					add(w, n1, e)
					n1.put("config/price", "new")
					w.awaitValue(6*time.Second, "config/price", "new", e)
					w.awaitEqual(settleTime, "menu/", n1, e)
					if used := wanBytes(e) - before; used > size*3/2 {
						w.Errorf("%d bytes have crossed the WAN for %d bytes of values", used, size)
					}
				})
			})
		}
	}
}

func TestSubset_AddsAPrefixWhoseLargeValueKeepsChanging(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		n1.limit("shop", "config/")
		n1.fill("menu/", 200, 1000)
		e := w.startEdge("shop")
		// The link is fast enough for the writes, but comparing and fetching the value takes longer than it lasts.
		w.throttle("shop", 60_000)
		w.net.SetLink("shop", simnet.Link{Latency: 200 * time.Millisecond})
		n1.limit("shop", "config/", "menu/")
		for began := time.Now(); !slices.Contains(e.status().Edge.Subset, "menu/"); time.Sleep(time.Second) {
			if time.Since(began) > time.Minute {
				w.Fatal("the prefix is never added")
			}
			n1.put("menu/image", w.noise(40_000))
		}
		w.awaitEqual(settleTime, "menu/", n1, e)
	})
}

func TestSubset_AddsAPrefixAcrossOutagesThatOutlastHistory(t *testing.T) {
	long.Skip(t)
	for _, written := range []string{"config/price", "other"} {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s restart=%t", written, restart), func(t *testing.T) {
				simulate(t, func(w *world) {
					const size = 300 * 1000
					w.keepHistory(2)
					n1 := w.startHome(1)
					n1.limit("shop", "config/")
					n1.put("config/price", "old")
					n1.fill("menu/", size/1000, 1000)
					e := w.startEdge("shop")
					w.throttle("shop", 10_000)
					n1.limit("shop", "config/", "menu/")
					added := func() bool { return slices.Contains(e.status().Edge.Subset, "menu/") }
					for outages := 0; ; outages++ {
						before := wanBytes(e)
						w.within(settleTime, "the download advances", func() bool { return added() || wanBytes(e) > before+size/2 })
						if added() {
							break
						} else if outages == 3 {
							w.Fatal("the prefix is never added")
						}
						w.cutOff("shop")
						w.within(settleTime, "the link is lost", func() bool { return e.upstream() == "" })
						// The edge has downloaded both keys already.
						n1.put("menu/0010", w.noise(10))
						_, _, err := n1.kv().Delete(w.ctx, fmt.Sprintf("menu/%04d", outages))
						w.must(err)
						n1.rewrite(written, 30, 10)
						time.Sleep(20 * time.Second)
						if restart {
							stop(e)
							launch(e)
						}
						w.heal()
						w.throttle("shop", 10_000)
					}
					w.awaitEqual(settleTime, "config/", n1, e)
					w.awaitEqual(settleTime, "menu/", n1, e)
				})
			})
		}
	}
}
