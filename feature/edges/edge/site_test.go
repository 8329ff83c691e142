package edge_test

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestSite_SharesOneLinkAfterASimultaneousStart(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		const size = 300 * 1000
		n1 := w.StartHome(3)
		n1.Fill("old/", 300, 1000)
		shop, single := w.AddEdges("shop", 5), w.StartEdge("single")
		// Edges that have not yet heard of each other each begin a copy, and all but one soon abandon it.
		w.Throttle("shop", 30_000)
		agenttest.Launch(shop...)
		shop = w.AwaitOneLink(agenttest.SettleTime, shop...)
		if used := agenttest.WANBytes(shop...); used > 2*size {
			w.Errorf("the first copy of %d bytes has used %d", size, used)
		}
		time.Sleep(5 * time.Second) // in virtual time; the traffic of the start must not count
		before, singleBefore := agenttest.WANBytes(shop...), agenttest.WANBytes(single)
		for i := range 50 {
			n1.Put("new/"+strconv.Itoa(i), w.Noise(100))
			time.Sleep(200 * time.Millisecond)
		}
		w.AwaitEqual(time.Second, "new/", n1, shop...)
		if five, one := agenttest.WANBytes(shop...)-before, agenttest.WANBytes(single)-singleBefore; float64(five) > 1.15*float64(one) {
			w.Errorf("five edges have used %d bytes, and one edge %d", five, one)
		}

		agenttest.Stop(shop...)
		agenttest.Launch(shop...)
		w.AwaitOneLink(10*time.Second, shop...)
		time.Sleep(time.Second)
		for name, r := range n1.Reports() {
			if h := w.Named(name); r.State != command.EdgeLevel || r.Upstream != h.Upstream() {
				w.Errorf("%s follows %s, but is reported as %+v", h, h.Upstream(), r)
			}
		}
	})
}

func TestSite_SoonAbandonsASecondFirstCopy(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Fill("old/", 300, 1000)
		shop := w.AddEdges("shop", 2)
		w.Throttle("shop", 30_000)
		w.Cut(shop[:1], shop[1:])
		agenttest.Launch(shop...)
		w.Within(agenttest.SettleTime, "both edges copy from the member", func() bool {
			return agenttest.WANBytes(shop[0]) > 10_000 && agenttest.WANBytes(shop[1]) > 10_000
		})
		w.Heal()
		// A survey that began before the LAN was healed may still take its full second.
		w.Within(1500*time.Millisecond, "one edge follows the other", func() bool {
			return shop[0].Upstream() == shop[1].Name || shop[1].Upstream() == shop[0].Name
		})
	})
}

func TestSite_ReplacesItsRelayWithinFiveSeconds(t *testing.T) {
	long.Skip(t)
	for name, fault := range map[string]func(*agenttest.Host){"killed": (*agenttest.Host).KillProcess, "power loss": (*agenttest.Host).PowerOff, "hanging": (*agenttest.Host).Hang} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHome(1)
				// The earlier relays stay down, so each takeover has more siblings that do not respond.
				for shop := w.StartSite("shop", 5); len(shop) > 1; {
					time.Sleep(time.Duration(len(shop)) * 1300 * time.Millisecond)
					fault(shop[0])
					n1.Put("key", shop[0].Name)
					w.AwaitValue(5*time.Second, "key", shop[0].Name, shop[1:]...)
					shop = w.AwaitOneLink(10*time.Second, shop[1:]...)
				}
			})
		})
	}
}

// Each edge notices a hanging relay at another time, so one may first try a sibling that still
// follows that relay.
func TestSite_ReplacesItsRelayInTimeWhateverTheOrderOfDetection(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		shop := w.StartSite("shop", 5)
		shop[4].PowerOff()
		shop = shop[:4]
		for round := range 12 {
			for _, h := range shop[1:] {
				time.Sleep(time.Duration(w.Random.Uint64()%1000) * time.Millisecond)
				agenttest.Stop(h)
				w.Start(h)
			}
			shop = w.AwaitOneLink(agenttest.SettleTime, shop...)
			shop[0].Hang()
			time.Sleep(10 * time.Millisecond)
			n1.Put("key", strconv.Itoa(round))
			w.AwaitValue(5*time.Second, "key", strconv.Itoa(round), shop[1:]...)
			shop[0].Process.Resume()
			time.Sleep(6 * time.Second)
			shop = w.AwaitOneLink(agenttest.SettleTime, shop...)
		}
	})
}

func TestSite_MovesItsLinkToTheEdgeThatReachesHome(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		shop := w.StartSite("shop", 3)
		w.Cut(shop[:2], w.Voters)
		n1.Put("key", "value")
		w.AwaitValue(12*time.Second, "key", "value", shop...)
		if relay := w.AwaitOneLink(10*time.Second, shop...)[0]; relay != shop[2] {
			w.Errorf("the relay is %s", relay)
		}
	})
}

func TestSite_NewEdgeCopiesFromASibling(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Fill("key/", 500, 1000)
		// The new edge has the lower ID, which would win a tie.
		shop := w.AddEdges("shop", 2)
		w.Start(shop[1])
		before := agenttest.WANBytes(shop...)
		w.Start(shop[0])
		w.AwaitEqual(time.Second, "", n1, shop...)
		w.AwaitOneLink(5*time.Second, shop...)
		if used := agenttest.WANBytes(shop...) - before; used > 10_000 {
			w.Errorf("%d bytes have crossed the WAN", used)
		}
	})
}

func TestSite_CatchesUpWithTheFreshestEdgeWhileCutOff(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		shop := w.StartSite("shop", 3)
		for i, h := range shop {
			n1.Put("key", strconv.Itoa(i))
			w.AwaitValue(10*time.Second, "key", strconv.Itoa(i), h)
			if i < 2 {
				agenttest.Stop(h)
			}
		}
		w.CutOff("shop")
		cut := time.Now()
		n1.Put("key", "unreachable")
		time.Sleep(15 * time.Second)
		agenttest.Launch(shop[:2]...)
		w.AwaitValue(3*time.Second, "key", "2", shop...)

		// A new edge knows no siblings, unless --join names one.
		shop = append(shop, w.AddEdges("shop", 1, n1, shop[0])...)
		w.CutOff("shop")
		agenttest.Launch(shop[3])
		w.AwaitValue(agenttest.SettleTime, "key", "2", shop[3])
		for _, h := range shop {
			_, meta, err := h.KV().Get(w.Ctx, "key", client.Stale())
			if age := time.Since(cut); err != nil || !meta.StalenessKnown || meta.Staleness < age-10*time.Millisecond || meta.Staleness > age+6*time.Second {
				w.Errorf("%v after the cut, %s reports %+v, %v", age, h, meta, err)
			}
		}
		w.Heal()
		w.AwaitValue(agenttest.SettleTime, "key", "unreachable", shop...)
		w.AwaitOneLink(agenttest.SettleTime, shop...)
	})
}

func TestSite_HasTwoLinksOnlyWhileItsLANIsSplit(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		shop := w.StartSite("shop", 4)
		w.Cut(shop[:2], shop[2:])
		n1.Put("key", "split")
		w.AwaitValue(5*time.Second, "key", "split", shop...)
		w.AwaitOneLink(10*time.Second, shop[:2]...)
		w.AwaitOneLink(10*time.Second, shop[2:]...)
		w.Heal()
		shop = w.AwaitOneLink(10*time.Second, shop...)
		shop[3].Put("key", "healed")
		w.AwaitValue(time.Second, "key", "healed", shop...)
	})
}

// checkReports fails the test if a member claims that an edge has a write that it lacks. written
// holds the revision of each key.
func checkReports(w *agenttest.World, member *agenttest.Host, written map[string]uint64) {
	w.Helper()
	for name, r := range member.Reports() {
		var last string
		for key, revision := range written {
			if revision <= r.Applied && revision > written[last] {
				last = key
			}
		}
		if _, _, err := w.Named(name).KV().Get(w.Ctx, last, client.Stale()); last != "" && err != nil {
			w.Fatalf("%s is reported as %+v, but lacks revision %d: %v", name, r.EdgeReport, written[last], err)
		}
	}
}

func TestReports_NeverClaimAChangeThatAnEdgeLacks(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Limit("shop", "in/")
		chain, written := w.StartChain("shop", 3), map[string]uint64{}
		links := slices.Clone(w.Blocked)
		for i, cut := range [][2]*agenttest.Host{{chain[1], chain[2]}, {chain[0], chain[1]}, {n1, chain[0]}} {
			w.Cut(cut[:1], cut[1:])
			agenttest.Throughout(6*time.Second, 250*time.Millisecond, func() {
				key := fmt.Sprintf("in/%d", len(written))
				written[key] = n1.Put(key, "value")
				n1.Put("out/key", key)
				checkReports(w, n1, written)
			})
			if _, meta, err := n1.KV().Put(w.Ctx, "in/awaited", []byte{byte(i)}, client.Await("shop", time.Second)); i == 2 && (!errors.Is(err, client.ErrAwaitTimeout) || !meta.AwaitTimeout) {
				w.Errorf("a write that waits for a site that is cut off: %+v, %v", meta, err)
			}
			w.Blocked = slices.Clone(links)
			w.Net.Block(links)
			last := n1.Put("out/key", "last")
			w.Within(agenttest.SettleTime, "all edges are reported as caught up", func() bool {
				checkReports(w, n1, written)
				behind, _, err := n1.KV().Edges(w.Ctx, client.EdgeFilter{Behind: last})
				return err == nil && len(behind.Edges) == 0
			})
		}
	})
}

// A relay that synchronizes jumps to a later revision, and must not take its siblings along in its report.
func TestReports_AreTrueWhileARelaySynchronizes(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		restore, shop := n1.Save(), w.StartSite("shop", 2)
		last := shop[1].Put("key", "value")
		time.Sleep(time.Second)
		shop[1].Hang()
		restore()
		agenttest.Throughout(time.Second, 10*time.Millisecond, func() {
			if r := n1.Reports()[shop[1].Name]; r.Applied > last {
				w.Fatalf("the hanging edge has revision %d, but is reported as %+v", last, r.EdgeReport)
			}
		})
		if r := n1.Reports()[shop[0].Name]; r.Applied <= last {
			w.Errorf("the relay has not synchronized: %+v", r.EdgeReport)
		}
	})
}

func TestReports_NameTheEdgesThatAreGone(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		shop := w.StartSite("shop", 3)
		time.Sleep(5 * time.Second)
		shop[2].PowerOff()
		revision := n1.Put("key", "value")
		time.Sleep(15 * time.Second)
		reports := shop[1].Reports()
		for i, want := range []string{command.EdgeLevel, command.EdgeLevel, command.EdgeUnreachable} {
			if r := reports[shop[i].Name]; r.State != want || (r.Applied >= revision) != (want == command.EdgeLevel) {
				w.Errorf("after revision %d, %s is reported as %+v", revision, shop[i], r.EdgeReport)
			}
		}
	})
}

func TestLock_MovesFromAFrozenLearnerToAnEdgeOfItsSite(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.StartHomeWithACLs()
		learner := w.StartLearner("east")
		e := w.StartEdge("east", learner)
		lock := func() (*client.Lock, error) {
			c, err := client.New(client.Config{Addresses: []string{learner.Config.HTTP, e.Config.HTTP}, HTTP: w.HTTP, Token: w.Token})
			if err != nil {
				return nil, err
			}
			return c.Lock(w.Ctx, "job", client.LockOptions{})
		}
		for phase := range 5 { // of the renewals
			w.Within(time.Hour, "the learner feeds the edge", func() bool { return e.Upstream() == learner.Name })
			held, err := lock()
			w.Must(err)
			waited := make(chan error, 1)
			go func() {
				next, err := lock()
				if err == nil {
					err = next.Unlock(w.Ctx)
				}
				waited <- err
			}()
			time.Sleep(time.Duration(phase)*time.Second + 900*time.Millisecond)
			learner.Hang()
			time.Sleep(time.Minute)
			if len(waited) > 0 {
				w.Error("the waiter has stopped waiting")
			}
			w.Must(held.Unlock(w.Ctx))
			w.Within(2*time.Second, "the waiter has had the lock", func() bool { return len(waited) > 0 })
			w.Must(<-waited)
			learner.Process.Resume()
		}
	})
}
