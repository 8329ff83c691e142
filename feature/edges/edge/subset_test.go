package edge_test

import (
	"bytes"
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
	"github.com/holdfast-db/holdfast/store/edgedb"
)

func TestSubset_ForeignDataReachesNeitherLinkNorDisk(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeWithACLs()
		n1.Limit("shop*", "config/", "shops/{site}/")
		shop := w.AddEdges("shop1", 2)
		shop[0].Tap.Recording, shop[1].Tap.Recording = true, true
		other := w.StartEdge("shop2")
		var own, foreign []string
		write := func(round string) {
			// The padding makes the frames large enough to be compressed.
			padding := strings.Repeat(" padding", 300)
			_, _, err := n1.KV().Txn(w.Ctx, []client.TxnOp{
				{Verb: command.VerbSet, Key: "shops/shop1/key", Value: []byte("own-" + round + padding)},
				{Verb: command.VerbSet, Key: "shops/shop10/FOREIGN", Value: []byte("FOREIGN")},
				{Verb: command.VerbSet, Key: "shops/shop2/FOREIGN", Value: []byte("FOREIGN")},
				{Verb: command.VerbSet, Key: "config", Value: []byte("FOREIGN")},
			})
			w.Must(err)
			_, err = n1.KV().DeleteTree(w.Ctx, "shops/shop2/")
			w.Must(err)
			for _, h := range []*agenttest.Host{n1, other} {
				id, _, err := h.KV().CreateSession(w.Ctx, client.Session{Name: "FOREIGN"})
				w.Must(err)
				foreign = append(foreign, id)
			}
			own = append(own, "own-"+round, n1.CreateToken("own-"+round, "shop1").AccessorID)
			token := n1.CreateToken("FOREIGN-"+round, "shop2")
			foreign = append(foreign, "FOREIGN", token.AccessorID, token.SecretID)
		}
		write("first-copy")
		w.Start(shop...)
		w.AwaitOneLink(agenttest.SettleTime, shop...)
		write("following")
		w.CutOff("shop1")
		write("catching-up")
		time.Sleep(10 * time.Second)
		w.Heal()
		n1.Limit("shop*", "config/", "more/", "shops/{site}/")
		for _, h := range shop {
			w.Within(agenttest.SettleTime, "the edge holds the new prefix", func() bool { return h.Status().Edge.Subset.Covers("more/") })
			w.AwaitEqual(agenttest.SettleTime, "shops/shop1/", n1, h)
			for _, verb := range []command.Verb{command.VerbGet, command.VerbGetTree} {
				// A transaction that writes is evaluated by the leader, which has all keys.
				_, _, err := h.KV().Txn(w.Ctx, []client.TxnOp{{Verb: command.VerbSet, Key: "config/key"}, {Verb: verb, Key: "config"}})
				if err == nil {
					w.Errorf("a transaction at %s has read outside the subset with %s", h, verb)
				}
			}
		}
		agenttest.Stop(shop...)
		for _, h := range shop {
			for place, content := range map[string][]byte{"link": h.Tap.Received(), "disk": h.DiskContents()} {
				for _, text := range slices.Concat(own, foreign) {
					if found := bytes.Contains(content, []byte(text)); found != slices.Contains(own, text) {
						w.Errorf("%q is on the %s of %s: %v", text, place, h, found)
					}
				}
			}
		}
	})
}

func TestSubset_RejectsRequestsBeyondIt(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Limit("shop", "a/in/")
		n1.Put("a/in/key", "1")
		n1.Put("a/out", "2")
		session, _, err := n1.KV().CreateSession(w.Ctx, client.Session{})
		w.Must(err)
		for _, h := range w.StartSite("shop", 2) {
			for _, path := range []string{
				"kv/a/out", "kv/absent", "kv/a/out?consistent", "kv/a/?recurse", "kv/?keys", "kv/a/out?index=1&wait=1s",
				"history/a/out", "changes/a/?from=1", "bulk/a/", "session/info/" + session,
			} {
				if status, body := h.Request("GET", "/v1/"+path, "", "", ""); status != 421 {
					w.Errorf("%s responds to %s with %d %s", h, path, status, body)
				}
			}
			if _, _, err := h.KV().Get(w.Ctx, "a/in/absent"); !errors.Is(err, command.ErrKeyNotFound) {
				w.Errorf("an absent key in the subset: %v", err)
			}
			if keys, _, err := h.KV().Keys(w.Ctx, "", "", client.Held()); err != nil || !slices.Equal(keys, []string{"a/in/key"}) {
				w.Errorf("the held keys are %v, %v", keys, err)
			}
			if _, _, err := h.KV().RenewSession(w.Ctx, session); err == nil {
				w.Errorf("%s has renewed another site's session", h)
			}
			if _, _, err := h.KV().Put(w.Ctx, "a/out", nil); err == nil {
				w.Errorf("%s has accepted a write outside the subset", h)
			}
		}
		n1.Expect("a/out", "2")
	})
}

func TestSubset_WideningTransfersOnlyTheNewKeys(t *testing.T) {
	long.Skip(t)
	for name, wider := range map[string][]string{"another prefix": {"a/held/", "a/new/"}, "a shorter prefix": {"a/"}} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				const added = 50 * 1000
				n1 := w.StartHome(1)
				n1.Limit("shop", "a/held/")
				n1.Fill("a/held/", 500, 1000)
				n1.Fill("a/new/", 50, 1000)
				shop := w.StartSite("shop", 3)
				stream, before := shop[1].Watch("a/held/"), agenttest.WANBytes(shop...)
				n1.Limit("shop", wider...)
				n1.Put("a/held/meanwhile", "value")
				w.AwaitEqual(3*time.Second, "a/new/", n1, shop...)
				w.AwaitEqual(time.Second, "a/held/", n1, shop...)
				if used := agenttest.WANBytes(shop...) - before; used > added*5/4 {
					w.Errorf("%d bytes have crossed the WAN for %d bytes of new values", used, added)
				}
				if keys, err := stream.Result(); err != nil || !slices.Equal(keys, []string{"a/held/meanwhile"}) {
					w.Errorf("the stream has delivered %v, %v", keys, err)
				}
			})
		})
	}
}

func TestSubset_NarrowingErasesTheWithdrawnKeys(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Fill("kept/", 100, 1000)
		n1.Put("gone/WITHDRAWN", "WITHDRAWN")
		shop := w.StartSite("shop", 3)
		n1.Put("gone/WITHDRAWN", "WITHDRAWN again")
		w.AwaitEqual(time.Second, "", n1, shop...)
		stream, before := shop[1].Watch("gone/"), agenttest.WANBytes(shop...)
		agenttest.Stop(shop[2])
		n1.Limit("shop", "kept/")
		w.Start(shop[2])
		time.Sleep(time.Second)
		for _, h := range shop {
			if _, _, err := h.KV().Get(w.Ctx, "gone/WITHDRAWN"); !errors.Is(err, command.ErrOutsideSubset) {
				w.Errorf("%s responds to a withdrawn key with %v", h, err)
			}
			if bytes.Contains(h.DiskContents(), []byte("WITHDRAWN")) {
				w.Errorf("%s has kept the withdrawn key on its disk", h)
			}
		}
		w.AwaitEqual(time.Second, "kept/", n1, shop...)
		if _, err := stream.Result(); !errors.Is(err, command.ErrOutsideSubset) {
			w.Errorf("the stream of the withdrawn prefix has ended with %v", err)
		}
		if used := agenttest.WANBytes(shop...) - before; used > 10_000 {
			w.Errorf("%d bytes have crossed the WAN", used)
		}
	})
}

// A relay can take long to fetch a new prefix. A policy that also withdraws one must not wait for that.
func TestSubset_WithdrawalDoesNotWaitForAddedKeys(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Limit("shop", "old/")
		n1.Put("old/key", "value")
		n1.Fill("new/", 500, 1000)
		shop := w.StartSite("shop", 2)
		w.Throttle("shop", 30_000)
		n1.Limit("shop", "new/")
		time.Sleep(2 * time.Second)
		for _, h := range shop {
			for _, key := range []string{"old/key", "new/0499"} {
				if _, _, err := h.KV().Get(w.Ctx, key); !errors.Is(err, command.ErrOutsideSubset) {
					w.Errorf("%s responds to %s with %v", h, key, err)
				}
			}
		}
		w.AwaitEqual(agenttest.SettleTime, "new/", n1, shop...)
		if used := agenttest.WANBytes(shop...); used > 600_000 {
			w.Errorf("%d bytes have crossed the WAN for 500,000 bytes of values", used)
		}
	})
}

// Compaction during the comparison makes the withdrawal take a synchronization, which the next policy interrupts.
func TestSubset_FetchesAPrefixThatReturnsDuringItsWithdrawal(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.KeepHistory(100)
		n1 := w.StartHome(1)
		n1.Limit("shop", "kept/", "optional/")
		shop := w.StartEdge("shop")
		w.Net.SetLink("shop", simnet.Link{Latency: time.Second})
		churn := func(writes int) {
			for range writes {
				n1.Put("kept/key", w.Noise(8))
				time.Sleep(200 * time.Millisecond)
			}
		}
		for round := range 16 {
			churn(100)
			n1.Limit("shop", "kept/")
			n1.Put(fmt.Sprint("optional/", round), "written while withdrawn")
			churn(20 + 3*round)
			n1.Limit("shop", "kept/", "optional/")
			w.AwaitEqual(time.Minute, "optional/", n1, shop)
		}
	})
}

func TestFetch_AppliesAHugeRevisionAtomically(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		shop := w.StartSite("shop", 2)
		w.Throttle("shop", 30_000)
		dials, began := len(shop[0].Tap.Addresses()), time.Now()
		n1.Put("before", "value")
		n1.Fill("huge/", 100, 3000)
		n1.Put("large", w.Noise(300_000))
		w.Within(agenttest.SettleTime, "the revision arrives", func() (all bool) {
			all = true
			for _, h := range shop {
				n, _, err := h.KV().Count(w.Ctx, "huge/", client.Stale())
				if err != nil || (n != 0 && n != 100) {
					w.Fatalf("%s has %d keys of the transaction: %v", h, n, err)
				}
				all = all && n == 100
			}
			return all
		})
		w.AwaitEqual(agenttest.SettleTime, "", n1, shop...)
		if len(shop[0].Tap.Addresses()) != dials || time.Since(began) < 15*time.Second {
			w.Errorf("after %v, the relay has dialed %v", time.Since(began), shop[0].Tap.Addresses()[dials:])
		}
	})
}

// alter replaces the value of a key in the replica of a stopped edge, with valid checksums.
func alter(h *agenttest.Host, key, value string) {
	replica, err := edgedb.Open(h.Config.DataDir, nil)
	h.World.Must(err)
	defer replica.Close()
	state := replica.State()
	work, err := replica.BeginSync()
	h.World.Must(err)
	var newest command.Change
	h.World.Must(work.ScanVersions(command.Versions{Revision: state.Head.Revision, From: key}, func(c command.Change) bool {
		newest = c
		return false
	}))
	newest.Record.Value = []byte(value)
	h.World.Must(work.Add([]command.Change{newest}))
	h.World.Must(work.Commit(state.Head, state.Held))
}

func TestVerify_RepairsAnAlteredReplica(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Fill("key/", 500, 1000)
		e := w.StartEdge("shop")
		agenttest.Stop(e)
		alter(e, "key/0250", "altered")
		e.Config.ScrubPeriod = 30 * time.Second
		w.Start(e)
		// A sibling copies the wrong value. Its own next comparison is an hour away.
		sibling := w.StartEdge("shop")
		sibling.Expect("key/0250", "altered")
		before, right, observers := agenttest.WANBytes(e, sibling), n1.Get("key/0250"), agenttest.Observe("key/0250", e, sibling)
		w.AwaitValue(35*time.Second, "key/0250", right, e)
		w.AwaitValue(2*time.Second, "key/0250", right, sibling)
		w.AwaitEqual(time.Second, "", n1, e, sibling)
		w.ExpectReset(observers, right)
		if used := agenttest.WANBytes(e, sibling) - before; used > 50_000 {
			w.Errorf("the repair of one key has used %d bytes", used)
		}
		if !strings.Contains(w.Logs.String(), "differs from its upstream's") {
			w.Error("the difference was not logged")
		}
	})
}

func TestVerify_FindsNoDifferenceDuringWritesAndCompaction(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.KeepHistory(20)
		n1 := w.StartHome(1)
		n1.Limit("shop", "in/")
		shop := w.AddEdges("shop", 2)
		for _, h := range shop {
			h.Config.ScrubPeriod = time.Second
		}
		w.Start(shop...)
		for i := range 300 {
			key := fmt.Sprintf("%s/%d", []string{"in", "in", "out"}[i%3], i%7)
			if i%5 == 0 {
				_, _, err := n1.KV().Delete(w.Ctx, key)
				w.Must(err)
			} else {
				n1.Put(key, w.Noise(10))
			}
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(10 * time.Second)
		for _, h := range shop {
			if s := h.Status(); time.Since(s.Edge.Verified) > 2*time.Second {
				w.Errorf("%s was last verified %v ago", h, time.Since(s.Edge.Verified))
			}
		}
		if strings.Contains(w.Logs.String(), "differs") {
			w.Error("a correct replica was repaired")
		}
	})
}

func TestSynchronize_ResumesAnInterruptedFirstCopy(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		const size = 1000 * 1000
		n1 := w.StartHome(1)
		n1.Fill("key/", 1000, 1000)
		e := w.AddEdges("shop", 1)[0]
		w.Throttle("shop", 100_000)
		agenttest.Launch(e)
		w.Within(agenttest.SettleTime, "most keys have arrived", func() bool { return agenttest.WANBytes(e) > size*2/3 })
		w.CutOff("shop")
		n1.Put("key/0001", "changed meanwhile")
		_, _, err := n1.KV().Delete(w.Ctx, "key/0500")
		w.Must(err)
		if _, _, err := e.KV().Get(w.Ctx, "key/0000", client.Stale()); !errors.Is(err, command.ErrNotReady) {
			w.Errorf("an edge with a partial copy responds with %v", err)
		}
		w.Heal()
		w.AwaitValue(agenttest.SettleTime, "key/0001", "changed meanwhile", e)
		w.AwaitEqual(time.Second, "", n1, e)
		if used := agenttest.WANBytes(e); used > size*13/10 {
			w.Errorf("%d bytes have crossed the WAN for %d bytes of values", used, size)
		}
	})
}

func TestSubset_UsesMostOfASlowLinkForAnAddedPrefix(t *testing.T) {
	long.Skip(t)
	for _, latency := range []time.Duration{25 * time.Millisecond, 150 * time.Millisecond, 300 * time.Millisecond} {
		t.Run(latency.String(), func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				const rate = 30_000
				n1 := w.StartHome(1)
				n1.Limit("shop", "config/")
				n1.Fill("menu/", 1500, 1000)
				w.Net.SetLink("shop", simnet.Link{Latency: latency})
				e := w.StartEdge("shop")
				w.Throttle("shop", rate)
				began, before := time.Now(), agenttest.WANBytes(e)
				n1.Limit("shop", "config/", "menu/")
				time.Sleep(20 * time.Second)
				n1.Put("config/price", "new")
				w.AwaitValue(6*time.Second, "config/price", "new", e)
				w.Within(10*time.Minute, "the prefix is added", func() bool { return slices.Contains(e.Status().Edge.Subset, "menu/") })
				if used := float64(agenttest.WANBytes(e)-before) / time.Since(began).Seconds() / rate; used < 0.55 {
					w.Errorf("the edge has used %.0f%% of the link", 100*used)
				}
			})
		})
	}
}

func TestSubset_LabelsWithdrawKeysOnlyWithConsent(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Limit("shop-*", "config/")
		n1.Limit("ring=canary", "config/canary/")
		n1.Put("config/a", "1")
		w.StartEdge("shop-1")
		for _, allow := range []bool{false, true} {
			site, _, err := n1.KV().LabelSite(w.Ctx, "shop-1", command.LabelChange{Set: command.Labels{"ring": "canary"}, AllowNarrower: allow})
			if (err == nil) != allow || (allow && site.WithdrawnKeys != 1) {
				w.Errorf("with AllowNarrower %t, got %+v, %v", allow, site, err)
			}
		}
	})
}
