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
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
	"github.com/holdfast-db/holdfast/store/subset"
)

func TestSubset_ForeignDataReachesNeitherLinkNorDisk(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHomeWithACLs()
		n1.limit("shop*", "config/", "shops/{site}/")
		shop := w.addEdges("shop1", 2)
		shop[0].tap.recording, shop[1].tap.recording = true, true
		other := w.startEdge("shop2")
		var own, foreign []string
		write := func(round string) {
			// The padding makes the frames large enough to be compressed.
			padding := strings.Repeat(" padding", 300)
			_, _, err := n1.kv().Txn(w.ctx, []client.TxnOp{
				{Verb: command.VerbSet, Key: "shops/shop1/key", Value: []byte("own-" + round + padding)},
				{Verb: command.VerbSet, Key: "shops/shop10/FOREIGN", Value: []byte("FOREIGN")},
				{Verb: command.VerbSet, Key: "shops/shop2/FOREIGN", Value: []byte("FOREIGN")},
				{Verb: command.VerbSet, Key: "config", Value: []byte("FOREIGN")},
			})
			w.must(err)
			_, err = n1.kv().DeleteTree(w.ctx, "shops/shop2/")
			w.must(err)
			for _, h := range []*host{n1, other} {
				id, _, err := h.kv().CreateSession(w.ctx, client.Session{Name: "FOREIGN"})
				w.must(err)
				foreign = append(foreign, id)
			}
			own = append(own, "own-"+round, n1.createToken("own-"+round, "shop1").AccessorID)
			token := n1.createToken("FOREIGN-"+round, "shop2")
			foreign = append(foreign, "FOREIGN", token.AccessorID, token.SecretID)
		}
		write("first-copy")
		w.start(shop...)
		w.awaitOneLink(settleTime, shop...)
		write("following")
		w.cutOff("shop1")
		write("catching-up")
		time.Sleep(10 * time.Second)
		w.heal()
		n1.limit("shop*", "config/", "more/", "shops/{site}/")
		for _, h := range shop {
			w.within(settleTime, "the edge holds the new prefix", func() bool { return h.status().Edge.Subset.Covers("more/") })
			w.awaitEqual(settleTime, "shops/shop1/", n1, h)
			for _, verb := range []command.Verb{command.VerbGet, command.VerbGetTree} {
				// A transaction that writes is evaluated by the leader, which has all keys.
				_, _, err := h.kv().Txn(w.ctx, []client.TxnOp{{Verb: command.VerbSet, Key: "config/key"}, {Verb: verb, Key: "config"}})
				if err == nil {
					w.Errorf("a transaction at %s has read outside the subset with %s", h, verb)
				}
			}
		}
		stop(shop...)
		for _, h := range shop {
			for place, content := range map[string][]byte{"link": h.tap.received(), "disk": h.disk()} {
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
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		n1.limit("shop", "a/in/")
		n1.put("a/in/key", "1")
		n1.put("a/out", "2")
		session, _, err := n1.kv().CreateSession(w.ctx, client.Session{})
		w.must(err)
		for _, h := range w.startSite("shop", 2) {
			for _, path := range []string{
				"kv/a/out", "kv/absent", "kv/a/out?consistent", "kv/a/?recurse", "kv/?keys", "kv/a/out?index=1&wait=1s",
				"history/a/out", "changes/a/?from=1", "bulk/a/", "session/info/" + session,
			} {
				if status, body := h.request("GET", "/v1/"+path, "", "", ""); status != 421 {
					w.Errorf("%s responds to %s with %d %s", h, path, status, body)
				}
			}
			if _, _, err := h.kv().Get(w.ctx, "a/in/absent"); !errors.Is(err, command.ErrKeyNotFound) {
				w.Errorf("an absent key in the subset: %v", err)
			}
			if keys, _, err := h.kv().Keys(w.ctx, "", "", client.Held()); err != nil || !slices.Equal(keys, []string{"a/in/key"}) {
				w.Errorf("the held keys are %v, %v", keys, err)
			}
			if _, _, err := h.kv().RenewSession(w.ctx, session); err == nil {
				w.Errorf("%s has renewed another site's session", h)
			}
			if _, _, err := h.kv().Put(w.ctx, "a/out", nil); err == nil {
				w.Errorf("%s has accepted a write outside the subset", h)
			}
		}
		n1.expect("a/out", "2")
	})
}

func TestSubset_WideningTransfersOnlyTheNewKeys(t *testing.T) {
	long.Skip(t)
	for name, wider := range map[string][]string{"another prefix": {"a/held/", "a/new/"}, "a shorter prefix": {"a/"}} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				const added = 50 * 1000
				n1 := w.startHome(1)
				n1.limit("shop", "a/held/")
				n1.fill("a/held/", 500, 1000)
				n1.fill("a/new/", 50, 1000)
				shop := w.startSite("shop", 3)
				stream, before := shop[1].watch("a/held/"), wanBytes(shop...)
				n1.limit("shop", wider...)
				n1.put("a/held/meanwhile", "value")
				w.awaitEqual(3*time.Second, "a/new/", n1, shop...)
				w.awaitEqual(time.Second, "a/held/", n1, shop...)
				if used := wanBytes(shop...) - before; used > added*5/4 {
					w.Errorf("%d bytes have crossed the WAN for %d bytes of new values", used, added)
				}
				if keys, err := stream.result(); err != nil || !slices.Equal(keys, []string{"a/held/meanwhile"}) {
					w.Errorf("the stream has delivered %v, %v", keys, err)
				}
			})
		})
	}
}

func TestSubset_NarrowingErasesTheWithdrawnKeys(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		n1.fill("kept/", 100, 1000)
		n1.put("gone/WITHDRAWN", "WITHDRAWN")
		shop := w.startSite("shop", 3)
		n1.put("gone/WITHDRAWN", "WITHDRAWN again")
		w.awaitEqual(time.Second, "", n1, shop...)
		stream, before := shop[1].watch("gone/"), wanBytes(shop...)
		stop(shop[2])
		n1.limit("shop", "kept/")
		w.start(shop[2])
		time.Sleep(time.Second)
		for _, h := range shop {
			if _, _, err := h.kv().Get(w.ctx, "gone/WITHDRAWN"); !errors.Is(err, command.ErrOutsideSubset) {
				w.Errorf("%s responds to a withdrawn key with %v", h, err)
			}
			if bytes.Contains(h.disk(), []byte("WITHDRAWN")) {
				w.Errorf("%s has kept the withdrawn key on its disk", h)
			}
		}
		w.awaitEqual(time.Second, "kept/", n1, shop...)
		if _, err := stream.result(); !errors.Is(err, command.ErrOutsideSubset) {
			w.Errorf("the stream of the withdrawn prefix has ended with %v", err)
		}
		if used := wanBytes(shop...) - before; used > 10_000 {
			w.Errorf("%d bytes have crossed the WAN", used)
		}
	})
}

// A relay can take long to fetch a new prefix. A policy that also withdraws one must not wait for that.
func TestSubset_WithdrawalDoesNotWaitForAddedKeys(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		n1.limit("shop", "old/")
		n1.put("old/key", "value")
		n1.fill("new/", 500, 1000)
		shop := w.startSite("shop", 2)
		w.throttle("shop", 30_000)
		n1.limit("shop", "new/")
		time.Sleep(2 * time.Second)
		for _, h := range shop {
			for _, key := range []string{"old/key", "new/0499"} {
				if _, _, err := h.kv().Get(w.ctx, key); !errors.Is(err, command.ErrOutsideSubset) {
					w.Errorf("%s responds to %s with %v", h, key, err)
				}
			}
		}
		w.awaitEqual(settleTime, "new/", n1, shop...)
		if used := wanBytes(shop...); used > 600_000 {
			w.Errorf("%d bytes have crossed the WAN for 500,000 bytes of values", used)
		}
	})
}

// Compaction during the comparison makes the withdrawal take a synchronization, which the next policy interrupts.
func TestSubset_FetchesAPrefixThatReturnsDuringItsWithdrawal(t *testing.T) {
	long.Skip(t)
	simulate(t, func(w *world) {
		w.keepHistory(100)
		n1 := w.startHome(1)
		n1.limit("shop", "kept/", "optional/")
		shop := w.startEdge("shop")
		w.net.SetLink("shop", simnet.Link{Latency: time.Second})
		churn := func(writes int) {
			for range writes {
				n1.put("kept/key", w.noise(8))
				time.Sleep(200 * time.Millisecond)
			}
		}
		for round := range 16 {
			churn(100)
			n1.limit("shop", "kept/")
			n1.put(fmt.Sprint("optional/", round), "written while withdrawn")
			churn(20 + 3*round)
			n1.limit("shop", "kept/", "optional/")
			w.awaitEqual(time.Minute, "optional/", n1, shop)
		}
	})
}

func TestFetch_AppliesAHugeRevisionAtomically(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		shop := w.startSite("shop", 2)
		w.throttle("shop", 30_000)
		dials, began := len(shop[0].tap.addresses()), time.Now()
		n1.put("before", "value")
		n1.fill("huge/", 100, 3000)
		n1.put("large", w.noise(300_000))
		w.within(settleTime, "the revision arrives", func() (all bool) {
			all = true
			for _, h := range shop {
				n, _, err := h.kv().Count(w.ctx, "huge/", client.Stale())
				if err != nil || n != 0 && n != 100 {
					w.Fatalf("%s has %d keys of the transaction: %v", h, n, err)
				}
				all = all && n == 100
			}
			return all
		})
		w.awaitEqual(settleTime, "", n1, shop...)
		if len(shop[0].tap.addresses()) != dials || time.Since(began) < 15*time.Second {
			w.Errorf("after %v, the relay has dialed %v", time.Since(began), shop[0].tap.addresses()[dials:])
		}
	})
}

// alter replaces the value of a key in the replica of a stopped edge, with valid checksums.
func (h *host) alter(key, value string) {
	replica, err := subset.Open(h.cfg.DataDir, nil)
	h.w.must(err)
	defer replica.Close()
	state := replica.State()
	work, err := replica.BeginSync()
	h.w.must(err)
	var newest command.Change
	h.w.must(work.ScanVersions(command.Versions{Revision: state.Head.Revision, From: key}, func(c command.Change) bool {
		newest = c
		return false
	}))
	newest.Record.Value = []byte(value)
	h.w.must(work.Add([]command.Change{newest}))
	h.w.must(work.Commit(state.Head, state.Held))
}

func TestVerify_RepairsAnAlteredReplica(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		n1.fill("key/", 500, 1000)
		e := w.startEdge("shop")
		stop(e)
		e.alter("key/0250", "altered")
		e.cfg.ScrubPeriod = 30 * time.Second
		w.start(e)
		// A sibling copies the wrong value. Its own next comparison is an hour away.
		sibling := w.startEdge("shop")
		sibling.expect("key/0250", "altered")
		before, right, observers := wanBytes(e, sibling), n1.get("key/0250"), observe("key/0250", e, sibling)
		w.awaitValue(35*time.Second, "key/0250", right, e)
		w.awaitValue(2*time.Second, "key/0250", right, sibling)
		w.awaitEqual(time.Second, "", n1, e, sibling)
		w.expectReset(observers, right)
		if used := wanBytes(e, sibling) - before; used > 50_000 {
			w.Errorf("the repair of one key has used %d bytes", used)
		}
		if !strings.Contains(w.log.String(), "differs from its upstream's") {
			w.Error("the difference was not logged")
		}
	})
}

func TestVerify_FindsNoDifferenceDuringWritesAndCompaction(t *testing.T) {
	simulate(t, func(w *world) {
		w.keepHistory(20)
		n1 := w.startHome(1)
		n1.limit("shop", "in/")
		shop := w.addEdges("shop", 2)
		for _, h := range shop {
			h.cfg.ScrubPeriod = time.Second
		}
		w.start(shop...)
		for i := range 300 {
			key := fmt.Sprintf("%s/%d", []string{"in", "in", "out"}[i%3], i%7)
			if i%5 == 0 {
				_, _, err := n1.kv().Delete(w.ctx, key)
				w.must(err)
			} else {
				n1.put(key, w.noise(10))
			}
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(10 * time.Second)
		for _, h := range shop {
			if s := h.status(); time.Since(s.Edge.Verified) > 2*time.Second {
				w.Errorf("%s was last verified %v ago", h, time.Since(s.Edge.Verified))
			}
		}
		if strings.Contains(w.log.String(), "differs") {
			w.Error("a correct replica was repaired")
		}
	})
}

func TestSynchronize_ResumesAnInterruptedFirstCopy(t *testing.T) {
	simulate(t, func(w *world) {
		const size = 1000 * 1000
		n1 := w.startHome(1)
		n1.fill("key/", 1000, 1000)
		e := w.addEdges("shop", 1)[0]
		w.throttle("shop", 100_000)
		launch(e)
		w.within(settleTime, "most keys have arrived", func() bool { return wanBytes(e) > size*2/3 })
		w.cutOff("shop")
		n1.put("key/0001", "changed meanwhile")
		_, _, err := n1.kv().Delete(w.ctx, "key/0500")
		w.must(err)
		if _, _, err := e.kv().Get(w.ctx, "key/0000", client.Stale()); !errors.Is(err, command.ErrNotReady) {
			w.Errorf("an edge with a partial copy responds with %v", err)
		}
		w.heal()
		w.awaitValue(settleTime, "key/0001", "changed meanwhile", e)
		w.awaitEqual(time.Second, "", n1, e)
		if used := wanBytes(e); used > size*13/10 {
			w.Errorf("%d bytes have crossed the WAN for %d bytes of values", used, size)
		}
	})
}

func TestSubset_UsesMostOfASlowLinkForAnAddedPrefix(t *testing.T) {
	long.Skip(t)
	for _, latency := range []time.Duration{25 * time.Millisecond, 150 * time.Millisecond, 300 * time.Millisecond} {
		t.Run(latency.String(), func(t *testing.T) {
			simulate(t, func(w *world) {
				const rate = 30_000
				n1 := w.startHome(1)
				n1.limit("shop", "config/")
				n1.fill("menu/", 1500, 1000)
				w.net.SetLink("shop", simnet.Link{Latency: latency})
				e := w.startEdge("shop")
				w.throttle("shop", rate)
				began, before := time.Now(), wanBytes(e)
				n1.limit("shop", "config/", "menu/")
				time.Sleep(20 * time.Second)
				n1.put("config/price", "new")
				w.awaitValue(6*time.Second, "config/price", "new", e)
				w.within(10*time.Minute, "the prefix is added", func() bool { return slices.Contains(e.status().Edge.Subset, "menu/") })
				if used := float64(wanBytes(e)-before) / time.Since(began).Seconds() / rate; used < 0.55 {
					w.Errorf("the edge has used %.0f%% of the link", 100*used)
				}
			})
		})
	}
}

func TestSubset_LabelsWithdrawKeysOnlyWithConsent(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		n1.limit("shop-*", "config/")
		n1.limit("ring=canary", "config/canary/")
		n1.put("config/a", "1")
		w.startEdge("shop-1")
		for _, allow := range []bool{false, true} {
			site, _, err := n1.kv().LabelSite(w.ctx, "shop-1", command.LabelChange{Set: command.Labels{"ring": "canary"}, AllowNarrower: allow})
			if (err == nil) != allow || allow && site.WithdrawnKeys != 1 {
				w.Errorf("with AllowNarrower %t, got %+v, %v", allow, site, err)
			}
		}
	})
}
