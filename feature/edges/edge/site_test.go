package edge_test

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestSite_SharesOneLinkAfterASimultaneousStart(t *testing.T) {
	long.Skip(t)
	simulate(t, func(w *world) {
		const size = 300 * 1000
		n1 := w.startHome(3)
		n1.fill("old/", 300, 1000)
		shop, single := w.addEdges("shop", 5), w.startEdge("single")
		// Edges that have not yet heard of each other each begin a copy, and all but one soon abandon it.
		w.throttle("shop", 30_000)
		launch(shop...)
		shop = w.awaitOneLink(settleTime, shop...)
		if used := wanBytes(shop...); used > 2*size {
			w.Errorf("the first copy of %d bytes has used %d", size, used)
		}
		time.Sleep(5 * time.Second) // in virtual time; the traffic of the start must not count
		before, singleBefore := wanBytes(shop...), wanBytes(single)
		for i := range 50 {
			n1.put("new/"+strconv.Itoa(i), w.noise(100))
			time.Sleep(200 * time.Millisecond)
		}
		w.awaitEqual(time.Second, "new/", n1, shop...)
		if five, one := wanBytes(shop...)-before, wanBytes(single)-singleBefore; float64(five) > 1.15*float64(one) {
			w.Errorf("five edges have used %d bytes, and one edge %d", five, one)
		}

		stop(shop...)
		launch(shop...)
		w.awaitOneLink(10*time.Second, shop...)
		time.Sleep(time.Second)
		for name, r := range n1.reports() {
			if h := w.named(name); r.State != command.EdgeLevel || r.Upstream != h.upstream() {
				w.Errorf("%s follows %s, but is reported as %+v", h, h.upstream(), r)
			}
		}
	})
}

func TestSite_SoonAbandonsASecondFirstCopy(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		n1.fill("old/", 300, 1000)
		shop := w.addEdges("shop", 2)
		w.throttle("shop", 30_000)
		w.cut(shop[:1], shop[1:])
		launch(shop...)
		w.within(settleTime, "both edges copy from the member", func() bool {
			return wanBytes(shop[0]) > 10_000 && wanBytes(shop[1]) > 10_000
		})
		w.heal()
		// A survey that began before the LAN was healed may still take its full second.
		w.within(1500*time.Millisecond, "one edge follows the other", func() bool {
			return shop[0].upstream() == shop[1].name || shop[1].upstream() == shop[0].name
		})
	})
}

func TestSite_ReplacesItsRelayWithinFiveSeconds(t *testing.T) {
	long.Skip(t)
	for name, fault := range map[string]func(*host){"killed": (*host).kill, "power loss": (*host).losePower, "hanging": (*host).hang} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				n1 := w.startHome(1)
				// The earlier relays stay down, so each takeover has more siblings that do not respond.
				for shop := w.startSite("shop", 5); len(shop) > 1; {
					time.Sleep(time.Duration(len(shop)) * 1300 * time.Millisecond)
					fault(shop[0])
					n1.put("key", shop[0].name)
					w.awaitValue(5*time.Second, "key", shop[0].name, shop[1:]...)
					shop = w.awaitOneLink(10*time.Second, shop[1:]...)
				}
			})
		})
	}
}

// Each edge notices a hanging relay at another time, so one may first try a sibling that still
// follows that relay.
func TestSite_ReplacesItsRelayInTimeWhateverTheOrderOfDetection(t *testing.T) {
	long.Skip(t)
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		shop := w.startSite("shop", 5)
		shop[4].losePower()
		shop = shop[:4]
		for round := range 12 {
			for _, h := range shop[1:] {
				time.Sleep(time.Duration(w.random.Uint64()%1000) * time.Millisecond)
				stop(h)
				w.start(h)
			}
			shop = w.awaitOneLink(settleTime, shop...)
			shop[0].hang()
			time.Sleep(10 * time.Millisecond)
			n1.put("key", strconv.Itoa(round))
			w.awaitValue(5*time.Second, "key", strconv.Itoa(round), shop[1:]...)
			shop[0].process.Resume()
			time.Sleep(6 * time.Second)
			shop = w.awaitOneLink(settleTime, shop...)
		}
	})
}

func TestSite_MovesItsLinkToTheEdgeThatReachesHome(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		shop := w.startSite("shop", 3)
		w.cut(shop[:2], w.voters)
		n1.put("key", "value")
		w.awaitValue(12*time.Second, "key", "value", shop...)
		if relay := w.awaitOneLink(10*time.Second, shop...)[0]; relay != shop[2] {
			w.Errorf("the relay is %s", relay)
		}
	})
}

func TestSite_NewEdgeCopiesFromASibling(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		n1.fill("key/", 500, 1000)
		// The new edge has the lower ID, which would win a tie.
		shop := w.addEdges("shop", 2)
		w.start(shop[1])
		before := wanBytes(shop...)
		w.start(shop[0])
		w.awaitEqual(time.Second, "", n1, shop...)
		w.awaitOneLink(5*time.Second, shop...)
		if used := wanBytes(shop...) - before; used > 10_000 {
			w.Errorf("%d bytes have crossed the WAN", used)
		}
	})
}

func TestSite_CatchesUpWithTheFreshestEdgeWhileCutOff(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		shop := w.startSite("shop", 3)
		for i, h := range shop {
			n1.put("key", strconv.Itoa(i))
			w.awaitValue(10*time.Second, "key", strconv.Itoa(i), h)
			if i < 2 {
				stop(h)
			}
		}
		w.cutOff("shop")
		cut := time.Now()
		n1.put("key", "unreachable")
		time.Sleep(15 * time.Second)
		launch(shop[:2]...)
		w.awaitValue(3*time.Second, "key", "2", shop...)

		// A new edge knows no siblings, unless --join names one.
		shop = append(shop, w.addEdges("shop", 1, n1, shop[0])...)
		w.cutOff("shop")
		launch(shop[3])
		w.awaitValue(settleTime, "key", "2", shop[3])
		for _, h := range shop {
			_, meta, err := h.kv().Get(w.ctx, "key", client.Stale())
			if age := time.Since(cut); err != nil || !meta.StalenessKnown || meta.Staleness < age-10*time.Millisecond || meta.Staleness > age+6*time.Second {
				w.Errorf("%v after the cut, %s reports %+v, %v", age, h, meta, err)
			}
		}
		w.heal()
		w.awaitValue(settleTime, "key", "unreachable", shop...)
		w.awaitOneLink(settleTime, shop...)
	})
}

func TestSite_HasTwoLinksOnlyWhileItsLANIsSplit(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		shop := w.startSite("shop", 4)
		w.cut(shop[:2], shop[2:])
		n1.put("key", "split")
		w.awaitValue(5*time.Second, "key", "split", shop...)
		w.awaitOneLink(10*time.Second, shop[:2]...)
		w.awaitOneLink(10*time.Second, shop[2:]...)
		w.heal()
		shop = w.awaitOneLink(10*time.Second, shop...)
		shop[3].put("key", "healed")
		w.awaitValue(time.Second, "key", "healed", shop...)
	})
}

// checkReports fails the test if a member claims that an edge has a write that it lacks. written
// holds the revision of each key.
func (w *world) checkReports(member *host, written map[string]uint64) {
	w.Helper()
	for name, r := range member.reports() {
		var last string
		for key, revision := range written {
			if revision <= r.Applied && revision > written[last] {
				last = key
			}
		}
		if _, _, err := w.named(name).kv().Get(w.ctx, last, client.Stale()); last != "" && err != nil {
			w.Fatalf("%s is reported as %+v, but lacks revision %d: %v", name, r.EdgeReport, written[last], err)
		}
	}
}

func TestReports_NeverClaimAChangeThatAnEdgeLacks(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		n1.limit("shop", "in/")
		chain, written := w.startChain("shop", 3), map[string]uint64{}
		links := slices.Clone(w.blocked)
		for i, cut := range [][2]*host{{chain[1], chain[2]}, {chain[0], chain[1]}, {n1, chain[0]}} {
			w.cut(cut[:1], cut[1:])
			throughout(6*time.Second, 250*time.Millisecond, func() {
				key := fmt.Sprintf("in/%d", len(written))
				written[key] = n1.put(key, "value")
				n1.put("out/key", key)
				w.checkReports(n1, written)
			})
			if _, meta, err := n1.kv().Put(w.ctx, "in/awaited", []byte{byte(i)}, client.Await("shop", time.Second)); i == 2 && (err != nil || !meta.AwaitTimeout) {
				w.Errorf("a write that waits for a site that is cut off: %+v, %v", meta, err)
			}
			w.blocked = slices.Clone(links)
			w.net.Block(links)
			last := n1.put("out/key", "last")
			w.within(settleTime, "all edges are reported as level", func() bool {
				w.checkReports(n1, written)
				behind, _, err := n1.kv().Edges(w.ctx, client.EdgeFilter{Behind: last})
				return err == nil && len(behind.Edges) == 0
			})
		}
	})
}

// A relay that synchronizes jumps to a later revision, and must not take its siblings along in its report.
func TestReports_AreTrueWhileARelaySynchronizes(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		restore, shop := n1.save(), w.startSite("shop", 2)
		last := shop[1].put("key", "value")
		time.Sleep(time.Second)
		shop[1].hang()
		restore()
		throughout(time.Second, 10*time.Millisecond, func() {
			if r := n1.reports()[shop[1].name]; r.Applied > last {
				w.Fatalf("the hanging edge has revision %d, but is reported as %+v", last, r.EdgeReport)
			}
		})
		if r := n1.reports()[shop[0].name]; r.Applied <= last {
			w.Errorf("the relay has not synchronized: %+v", r.EdgeReport)
		}
	})
}

func TestReports_NameTheEdgesThatAreGone(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		shop := w.startSite("shop", 3)
		time.Sleep(5 * time.Second)
		shop[2].losePower()
		revision := n1.put("key", "value")
		time.Sleep(15 * time.Second)
		reports := shop[1].reports()
		for i, want := range []string{command.EdgeLevel, command.EdgeLevel, command.EdgeUnreachable} {
			if r := reports[shop[i].name]; r.State != want || (r.Applied >= revision) != (want == command.EdgeLevel) {
				w.Errorf("after revision %d, %s is reported as %+v", revision, shop[i], r.EdgeReport)
			}
		}
	})
}

func TestLock_MovesFromAFrozenLearnerToAnEdgeOfItsSite(t *testing.T) {
	long.Skip(t)
	simulate(t, func(w *world) {
		w.startHomeWithACLs()
		learner := w.startLearner("east")
		e := w.startEdge("east", learner)
		lock := func() (*client.Lock, error) {
			c, err := client.New(client.Config{Addresses: []string{learner.cfg.HTTP, e.cfg.HTTP}, HTTP: w.http, Token: w.token})
			if err != nil {
				return nil, err
			}
			return c.Lock(w.ctx, "job", client.LockOptions{})
		}
		for phase := range 5 { // of the renewals
			w.within(time.Hour, "the learner feeds the edge", func() bool { return e.upstream() == learner.name })
			held, err := lock()
			w.must(err)
			waited := make(chan error, 1)
			go func() {
				next, err := lock()
				if err == nil {
					err = next.Unlock(w.ctx)
				}
				waited <- err
			}()
			time.Sleep(time.Duration(phase)*time.Second + 900*time.Millisecond)
			learner.hang()
			time.Sleep(time.Minute)
			if len(waited) > 0 {
				w.Error("the waiter has stopped waiting")
			}
			w.must(held.Unlock(w.ctx))
			w.within(2*time.Second, "the waiter has had the lock", func() bool { return len(waited) > 0 })
			w.must(<-waited)
			learner.process.Resume()
		}
	})
}
