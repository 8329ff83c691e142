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
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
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

// historyOf describes all retained changes under a prefix, or returns the error.
func historyOf(h *agenttest.Host, prefix string) (all string, err error) {
	_, meta, _ := h.World.Voters[0].KV().History(h.World.Ctx, prefix+"any", client.Span{}) // for the compaction point
	_, _, err = h.KV().Changes(h.World.Ctx, prefix, client.Span{From: meta.Oldest + 1}, func(c client.Change) error {
		all += fmt.Sprintln(c.Index, c.Op, digest(&c.Record), digest(c.Prev), c.Time)
		return nil
	})
	return all, err
}

// awaitHistory waits until the edges have fetched all history, and compares it with the member's.
func awaitHistory(w *agenttest.World, limit time.Duration, prefix string, member *agenttest.Host, edges ...*agenttest.Host) {
	w.Helper()
	want, err := historyOf(member, prefix)
	w.Must(err)
	for _, h := range edges {
		w.Within(limit, h.Name+" has all history", func() bool { s := h.Status(); return s.Status == "level" && s.HistoryFrom == 0 })
		if got, err := historyOf(h, prefix); got != want {
			w.Errorf("%s has a history of %d bytes and %v, want %d bytes", h, len(got), err, len(want))
		}
	}
}

func TestSynchronize_ServesCurrentValuesBeforeHistory(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		const size = 60 * 20_000
		n1 := w.StartHome(1)
		n1.Put("deleted", "value")
		_, _, err := n1.KV().Delete(w.Ctx, "deleted")
		w.Must(err)
		n1.Fill("small/", 50, 10)
		menu := n1.Rewrite("menu", 60, size/60)
		shop := w.AddEdges("shop", 2)
		w.Throttle("shop", 40_000)
		agenttest.Launch(shop[0])
		w.AwaitValue(2*time.Second, "menu", menu, shop[0])
		agenttest.Launch(shop[1])
		w.AwaitValue(5*time.Second, "menu", menu, shop[1]) // its registration has to reach the relay first
		for _, h := range shop {
			for _, path := range []string{"history/menu", "changes/?from=1"} {
				if status, body := h.Request("GET", "/v1/"+path, "", "", ""); status != 503 || h.Status().HistoryFrom == 0 {
					w.Errorf("while %s lacks history, it responds to %s with %d %.100q", h, path, status, body)
				}
			}
		}
		shop[1].Put("price", "new")
		shop[1].Expect("price", "new", client.Consistent())

		// The backfill continues where a restart has interrupted it.
		w.Within(agenttest.SettleTime, "half of the history has arrived", func() bool { return agenttest.WANBytes(shop...) > size/2 })
		agenttest.Stop(shop...)
		w.Start(shop...)
		awaitHistory(w, agenttest.SettleTime, "", n1, shop...)
		if used := agenttest.WANBytes(shop...); used > size*5/4 {
			w.Errorf("%d bytes have crossed the WAN for %d bytes of values", used, size)
		}
	})
}

func TestSubset_HeldKeysAndRevocationsFlowWhileAPrefixIsAdded(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeWithACLs()
		n1.Limit("shop", "config/")
		n1.Put("config/price", "old")
		n1.Fill("menu/", 600, 1000)
		n1.Rewrite("menu/today", 30, 20_000)
		shop := w.StartSite("shop", 2)
		awaitHistory(w, time.Second, "config/", n1, shop...)
		stream := shop[1].Watch("config/")
		w.Throttle("shop", 30_000)
		n1.Limit("shop", "config/", "menu/")
		for _, phase := range []string{"values", "history"} {
			token := n1.CreateToken(phase, "shop")
			works := func() bool { _, _, err := shop[1].As(token.SecretID).Get(w.Ctx, "config/price"); return err == nil }
			w.Within(4*time.Second, "a new token works", works)
			_, err := n1.KV().DeleteToken(w.Ctx, token.AccessorID)
			w.Must(err)
			n1.Put("config/price", phase)
			w.AwaitValue(3*time.Second, "config/price", phase, shop...)
			if works() {
				w.Errorf("a deleted token works while the site fetches %s", phase)
			}
			n1.Put("menu/0000", phase) // has been copied already
			shop[1].Expect("config/price", phase, client.Consistent())
			if _, err := historyOf(shop[1], "config/"); err != nil {
				w.Errorf("the history of a held prefix, while the site fetches %s: %v", phase, err)
			}
			if s := shop[0].Status(); s.Staleness > 3000 || (len(s.Edge.Fetching) == 0 && s.HistoryFrom == 0) {
				w.Fatalf("while the site should fetch %s, the relay has the status %+v", phase, s)
			}
			w.AwaitEqual(agenttest.SettleTime, "menu/", n1, shop...)
		}
		awaitHistory(w, agenttest.SettleTime, "menu/", n1, shop...)
		if keys, err := stream.Result(); err != nil || !slices.Equal(keys, []string{"config/price", "config/price"}) {
			w.Errorf("the stream has delivered %v, %v", keys, err)
		}
	})
}

func TestSynchronize_FinishesHoweverShortHistoryIs(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.KeepHistory(1)
		n1 := w.StartHome(1)
		n1.Fill("key/", 300, 1000)
		e := w.AddEdges("shop", 1)[0]
		w.Throttle("shop", 10_000)
		agenttest.Launch(e)
		for began, i := time.Now(), 0; e.Status().Staleness < 0 || e.Status().Applied == 0; i++ {
			if time.Since(began) > time.Minute {
				w.Fatal("the first copy does not end")
			}
			key := fmt.Sprintf("key/%04d", i*7%300)
			if i%4 == 0 {
				_, _, err := n1.KV().Delete(w.Ctx, key)
				w.Must(err)
			} else {
				n1.Put(key, w.Noise(200))
			}
			time.Sleep(200 * time.Millisecond)
		}
		w.AwaitEqual(agenttest.SettleTime, "", n1, e)
	})
}

func TestSynchronize_FetchesOnlyTheKeysThatDiffer(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	// Each function prepares an incident, and returns what makes it happen once the keys have changed.
	for name, prepare := range map[string]func(w *agenttest.World, n1 *agenttest.Host) func(){
		"a restore": func(_ *agenttest.World, n1 *agenttest.Host) func() { return n1.Save() },
		"an outage that is longer than history": func(w *agenttest.World, _ *agenttest.Host) func() {
			w.CutOff("shop")
			return func() { time.Sleep(20 * time.Second); w.Heal() }
		},
	} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				const changed = 30
				w.KeepHistory(2)
				n1 := w.StartHome(1)
				n1.Limit("shop", "key/") // makes history record authors, which a restore drops
				n1.Fill("key/", 1000, 1000)
				n1.Put("key/0495-large", w.Noise(200_000))
				e := w.StartEdge("shop")
				happen := prepare(w, n1)
				for i := range changed {
					n1.Put(fmt.Sprintf("key/%04d", i*33), w.Noise(1000))
				}
				n1.Put("key/0495-before", "new")
				n1.Put("key/0495-later", "new")
				time.Sleep(time.Second)
				before := agenttest.WANBytes(e)
				happen()
				w.AwaitEqual(agenttest.SettleTime, "key/", n1, e)
				if used := agenttest.WANBytes(e) - before; used > 3*changed*1000 {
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
		agenttest.Simulate(t, func(w *agenttest.World) {
			const size = 300 * 1000
			n1 := w.StartHome(1)
			n1.Fill("key/", 300, 1000)
			shop := w.AddEdges("shop", 2)
			w.Throttle("shop", 30_000)
			agenttest.Launch(shop[first])
			w.Within(agenttest.SettleTime, "half of the keys have arrived", func() bool { return agenttest.WANBytes(shop...) > size/2 })
			agenttest.Launch(shop[1-first])
			w.AwaitOneLink(agenttest.SettleTime, shop...)
			if used := agenttest.WANBytes(shop...); used > size*5/4 {
				w.Errorf("%d bytes have crossed the WAN for %d bytes of values", used, size)
			}
		})
	}
}

func TestSitePolicy_LimitsTheHistoryOfEdges(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		_, err := n1.KV().SetSitePolicy(w.Ctx, command.SitePolicy{Site: "shop", ReadOnly: true, HistoryAge: "1m"})
		w.Must(err)
		first := n1.Put("menu", "OBSOLETE")
		n1.Rewrite("menu", 20, 20_000)
		time.Sleep(2 * time.Minute)
		recent := n1.Put("menu", "recent")
		n1.Put("menu", "current")
		shop := w.StartSite("shop", 2)
		at := func(h *agenttest.Host, revision uint64) error {
			_, _, err := h.KV().Changes(w.Ctx, "menu", client.Span{From: revision}, func(client.Change) error { return nil })
			return err
		}
		for _, h := range shop {
			w.Within(agenttest.SettleTime, "the edge has recent history", func() bool { return at(h, recent) == nil })
			if err := at(h, first); !errors.Is(err, command.ErrCompacted) || strings.Contains(string(h.DiskContents()), "OBSOLETE") {
				w.Errorf("%s has history from before the limit: %v", h, err)
			}
		}
		if used := agenttest.WANBytes(shop...); used > 40_000 {
			w.Errorf("%d bytes have crossed the WAN", used)
		}
		stream := shop[1].Watch("menu")
		agenttest.Throughout(90*time.Second, 10*time.Second, func() { n1.Put("other", "value") })
		n1.Put("menu", "last")
		w.AwaitValue(time.Second, "menu", "last", shop...)
		if keys, err := stream.Result(); err != nil || len(keys) != 1 {
			w.Errorf("the stream has delivered %v, %v", keys, err)
		}
		if !errors.Is(at(shop[1], recent), command.ErrCompacted) || at(n1, first) != nil {
			w.Errorf("a minute later, the edge returns %v and the member %v", at(shop[1], recent), at(n1, first))
		}
	})
}

func TestSubset_HeldKeysFlowWhileALargeValueIsAdded(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Limit("shop", "config/")
		n1.Put("config/price", "old")
		image := w.Noise(500_000)
		n1.Put("menu/image", image)
		e := w.StartEdge("shop")
		w.Throttle("shop", 20_000)
		before := agenttest.WANBytes(e)
		n1.Limit("shop", "config/", "menu/")
		w.Within(agenttest.SettleTime, "the value is on its way", func() bool { return agenttest.WANBytes(e) > before+100_000 })
		n1.Put("config/price", "new")
		w.AwaitValue(4*time.Second, "config/price", "new", e)
		w.AwaitValue(agenttest.SettleTime, "menu/image", image, e)
	})
}

func TestSubset_HeldKeysFlowWhileAnAddedPrefixIsWritten(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	const size = 600_000
	for name, write := range map[string]func(n1 *agenttest.Host){
		"small values":  func(n1 *agenttest.Host) { n1.Fill("menu/", size/1000, 1000) },
		"a large value": func(n1 *agenttest.Host) { n1.Put("menu/image", n1.World.Noise(size-100_000)) },
	} {
		for when, add := range map[string]func(w *agenttest.World, n1, e *agenttest.Host){
			"while the site is cut off": func(w *agenttest.World, n1, e *agenttest.Host) {
				w.CutOff("shop")
				w.Within(agenttest.SettleTime, "the link is lost", func() bool { return e.Upstream() == "" })
				write(n1)
				n1.Limit("shop", "config/", "menu/")
				w.Heal()
				w.Within(agenttest.SettleTime, "the link is back", func() bool { return e.Upstream() != "" })
			},
			"while the prefix is fetched": func(w *agenttest.World, n1, e *agenttest.Host) {
				before := agenttest.WANBytes(e)
				n1.Limit("shop", "config/", "menu/")
				w.Within(agenttest.SettleTime, "the prefix is on its way", func() bool { return agenttest.WANBytes(e) > before+40_000 })
				write(n1)
			},
		} {
			t.Run(name+" "+when, func(t *testing.T) {
				agenttest.Simulate(t, func(w *agenttest.World) {
					n1 := w.StartHome(1)
					n1.Limit("shop", "config/")
					n1.Put("config/price", "old")
					n1.Fill("menu/old/", 100, 1000)
					e := w.StartEdge("shop")
					w.Throttle("shop", 30_000)
					before := agenttest.WANBytes(e)
					add(w, n1, e)
					n1.Put("config/price", "new")
					w.AwaitValue(6*time.Second, "config/price", "new", e)
					w.AwaitEqual(agenttest.SettleTime, "menu/", n1, e)
					if used := agenttest.WANBytes(e) - before; used > size*3/2 {
						w.Errorf("%d bytes have crossed the WAN for %d bytes of values", used, size)
					}
				})
			})
		}
	}
}

func TestSubset_AddsAPrefixWhoseLargeValueKeepsChanging(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Limit("shop", "config/")
		n1.Fill("menu/", 200, 1000)
		e := w.StartEdge("shop")
		// The link is fast enough for the writes, but comparing and fetching the value takes longer than it lasts.
		w.Throttle("shop", 60_000)
		w.Net.SetLink("shop", simnet.Link{Latency: 200 * time.Millisecond})
		n1.Limit("shop", "config/", "menu/")
		for began := time.Now(); !slices.Contains(e.Status().Edge.Subset, "menu/"); time.Sleep(time.Second) {
			if time.Since(began) > time.Minute {
				w.Fatal("the prefix is never added")
			}
			n1.Put("menu/image", w.Noise(40_000))
		}
		w.AwaitEqual(agenttest.SettleTime, "menu/", n1, e)
	})
}

func TestSubset_AddsAPrefixAcrossOutagesThatOutlastHistory(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	for _, written := range []string{"config/price", "other"} {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s restart=%t", written, restart), func(t *testing.T) {
				agenttest.Simulate(t, func(w *agenttest.World) {
					const size = 300 * 1000
					w.KeepHistory(2)
					n1 := w.StartHome(1)
					n1.Limit("shop", "config/")
					n1.Put("config/price", "old")
					n1.Fill("menu/", size/1000, 1000)
					e := w.StartEdge("shop")
					w.Throttle("shop", 10_000)
					n1.Limit("shop", "config/", "menu/")
					added := func() bool { return slices.Contains(e.Status().Edge.Subset, "menu/") }
					for outages := 0; ; outages++ {
						before := agenttest.WANBytes(e)
						w.Within(agenttest.SettleTime, "the download advances", func() bool { return added() || agenttest.WANBytes(e) > before+size/2 })
						if added() {
							break
						} else if outages == 3 {
							w.Fatal("the prefix is never added")
						}
						w.CutOff("shop")
						w.Within(agenttest.SettleTime, "the link is lost", func() bool { return e.Upstream() == "" })
						// The edge has downloaded both keys already.
						n1.Put("menu/0010", w.Noise(10))
						_, _, err := n1.KV().Delete(w.Ctx, fmt.Sprintf("menu/%04d", outages))
						w.Must(err)
						n1.Rewrite(written, 30, 10)
						time.Sleep(20 * time.Second)
						if restart {
							agenttest.Stop(e)
							agenttest.Launch(e)
						}
						w.Heal()
						w.Throttle("shop", 10_000)
					}
					w.AwaitEqual(agenttest.SettleTime, "config/", n1, e)
					w.AwaitEqual(agenttest.SettleTime, "menu/", n1, e)
				})
			})
		}
	}
}
