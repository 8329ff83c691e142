package edge_test

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
)

func TestEdge_IsNeverDialedFromAnotherSite(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(3)
		east := w.startLearner("east")
		shop := w.startSite("shop", 2)
		other := w.startEdge("other", east)
		shop[1].put("key", "from the shop")
		n1.put("key", "from home", client.Await("shop", 5*time.Second))
		for _, h := range w.hosts {
			_, _, err := h.kv().Sites(w.ctx)
			w.must(err)
			h.reports()
		}
		time.Sleep(10 * time.Second)
		for _, from := range w.hosts {
			for _, address := range from.tap.addresses() {
				name, _, _ := strings.Cut(address, ":")
				if to := w.named(name); to.cfg.Role == command.RoleEdge && to.Site != from.Site {
					w.Errorf("%s has dialed %s", from, address)
				}
			}
		}
		servers, _, err := n1.kv().RaftConfiguration(w.ctx)
		if err != nil || len(servers) != 4 {
			w.Errorf("Raft's configuration is %+v, %v; want only the members", servers, err)
		}
		other.expect("key", "from home")
	})
}

func TestEdge_HasTheRevisionsAndHistoryOfAMember(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		n1.limit("shop", "in/")
		write := func(round string) {
			n1.put("in/key", round)
			n1.put("out/key", round)
			n1.put("in/gone", round)
			_, _, err := n1.kv().Delete(w.ctx, "in/gone")
			w.must(err)
		}
		write("before the first copy")
		shop := w.startSite("shop", 2)
		stream := shop[1].watch("in/")
		write("while following")
		changes := func(h *host) (all string) {
			_, _, err := h.kv().Changes(w.ctx, "in/", client.Span{From: 1}, func(c client.Change) error {
				all += fmt.Sprintln(c.Index, c.Op, c.Record, c.Prev, c.Time)
				return nil
			}, client.Consistent())
			w.must(err)
			return all
		}
		for _, h := range shop {
			if got, want := changes(h), changes(n1); got != want {
				w.Errorf("%s has the changes\n%s\nwant\n%s", h, got, want)
			}
		}
		time.Sleep(time.Second)
		if keys, err := stream.result(); err != nil || !slices.Equal(keys, []string{"in/key", "in/gone", "in/gone"}) {
			w.Errorf("the stream has delivered %v, %v", keys, err)
		}
	})
}

func TestEdge_AvoidsTheLeader(t *testing.T) {
	simulate(t, func(w *world) {
		w.startHome(3)
		leader := w.leader()
		var edges []*host
		for i := range 6 {
			edges = append(edges, w.startEdge("shop"+strconv.Itoa(i)))
			if edges[i].upstream() == leader.name {
				w.Errorf("%s follows the leader", edges[i])
			}
		}
		next := edges[0].upstream()
		_, err := leader.kv().TransferLeader(w.ctx, next)
		w.must(err)
		// Moving must not fail a write, although the writes have no idempotency keys.
		w.within(10*time.Second, "the edge leaves the new leader", func() bool {
			edges[0].put("key", time.Now().String())
			return edges[0].upstream() != next
		})
		w.within(10*time.Second, "all edges leave the new leader", func() bool {
			return !slices.ContainsFunc(edges, func(h *host) bool { return h.upstream() == next })
		})
	})
}

func TestEdge_ResumesAtAnotherMember(t *testing.T) {
	long.Skip(t)
	for name, c := range map[string]struct {
		fault func(w *world, upstream *host)
		limit time.Duration
	}{
		"killed":     {func(_ *world, h *host) { h.kill() }, time.Second},
		"power loss": {func(_ *world, h *host) { h.losePower() }, 9 * time.Second},
		"hanging":    {func(_ *world, h *host) { h.hang() }, 9 * time.Second},
		"cut off from the leader": {func(w *world, h *host) {
			w.cut([]*host{h}, slices.DeleteFunc(slices.Clone(w.voters), func(v *host) bool { return v == h }))
		}, 10 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.startHome(3)
				leader, e := w.leader(), w.startEdge("shop")
				stream := e.watch("")
				c.fault(w, w.named(e.upstream()))
				leader.put("a", "1")
				leader.put("b", "2")
				w.awaitValue(c.limit, "b", "2", e)
				e.put("c", "3")
				time.Sleep(time.Second)
				if keys, err := stream.result(); err != nil || !slices.Equal(keys, []string{"a", "b", "c"}) {
					w.Errorf("the stream has delivered %v, %v", keys, err)
				}
			})
		})
	}
}

func TestEdge_ResumesSoonAfterAnOutageOfAnyLength(t *testing.T) {
	long.Skip(t)
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		e := w.startEdge("shop")
		for outage := 2 * time.Second; outage < 50*time.Second; outage += 3 * time.Second {
			w.cutOff("shop")
			n1.put("key", outage.String())
			time.Sleep(outage)
			w.heal()
			w.awaitValue(10*time.Second, "key", outage.String(), e)
		}
	})
}

func TestEdge_ServesAfterARestartWhileCutOff(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		n1.limit("shop", "in/")
		e := w.startEdge("shop")
		e.put("in/key", "old")
		w.cutOff("shop")
		cut := time.Now()
		n1.put("in/key", "new")
		stop(e)
		time.Sleep(20 * time.Second)
		launch(e)
		w.awaitValue(time.Second, "in/key", "old", e)

		_, meta, err := e.kv().Get(w.ctx, "in/key")
		if err != nil || meta.StalenessKnown || meta.KnownLeader || meta.FreshAsOf.After(cut) || cut.Sub(meta.FreshAsOf) > 5*time.Second || meta.LastContact < time.Since(cut)-time.Second {
			w.Errorf("%v after the cut at %v, a read reports %+v, %v", time.Since(cut), cut, meta, err)
		}
		for want, read := range map[error]client.ReadOption{command.ErrTooStale: client.MaxStale(time.Hour), command.ErrNoLeader: client.Consistent()} {
			if _, _, err := e.kv().Get(w.ctx, "in/key", read); !errors.Is(err, want) {
				w.Errorf("got %v, want %v", err, want)
			}
		}
		if _, _, err := e.kv().Get(w.ctx, "out/key"); !errors.Is(err, command.ErrOutsideSubset) {
			w.Errorf("a read outside the subset: %v", err)
		}
		if _, _, err := e.kv().Put(w.ctx, "in/key", nil); !errors.Is(err, command.ErrNoLeader) {
			w.Errorf("a write: %v", err)
		}
		if s := e.status(); s.Status != "cut-off" || e.kv().Ready(w.ctx) != nil {
			w.Errorf("the edge should be cut off but ready: %+v", s)
		}
		w.heal()
		w.awaitValue(10*time.Second, "in/key", "new", e)
	})
}

func TestEdge_IsNotReadyBeforeItsFirstCopy(t *testing.T) {
	simulate(t, func(w *world) {
		w.startHome(1).put("key", "value")
		e := w.addEdges("shop", 1)[0]
		w.cutOff("shop")
		launch(e)
		time.Sleep(time.Second)
		if _, _, err := e.kv().Get(w.ctx, "key", client.Stale()); !errors.Is(err, command.ErrNotReady) || e.kv().Ready(w.ctx) == nil {
			w.Errorf("an edge without data responds with %v", err)
		}
	})
}

func TestStaleness_IsTrueThroughThreeRelays(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		chain := w.startChain("shop", 4)
		if path := chain[3].status().Edge.Path; !slices.Equal(path, []string{"shop-3", "shop-2", "shop-1", "n1"}) {
			w.Fatalf("the path is %v", path)
		}
		var acknowledged []time.Time // by the value that was written
		write := func() {
			n1.put("counter", strconv.Itoa(len(acknowledged)))
			acknowledged = append(acknowledged, time.Now())
		}
		check := func(limit time.Duration) {
			for _, h := range chain {
				began := time.Now()
				r, meta, err := h.kv().Get(w.ctx, "counter", client.Stale())
				w.must(err)
				seen, _ := strconv.Atoi(string(r.Value))
				if seen+1 < len(acknowledged) && meta.Staleness < began.Sub(acknowledged[seen+1]) {
					w.Fatalf("%s claims a staleness of %v, but lacks a write from %v ago", h, meta.Staleness, began.Sub(acknowledged[seen+1]))
				}
				if !meta.StalenessKnown || meta.Staleness > limit {
					w.Fatalf("%s reports %+v, want a staleness below %v", h, meta, limit)
				}
			}
		}
		write()
		w.awaitValue(time.Second, "counter", "0", chain...)
		throughout(10*time.Second, 330*time.Millisecond, func() { check(8 * time.Second) })
		w.net.SetLink("shop", simnet.Link{Latency: 100 * time.Millisecond, Jitter: 300 * time.Millisecond})
		throughout(5*time.Second, 70*time.Millisecond, func() { write(); check(8 * time.Second) })
		w.cut(chain[:1], w.voters)
		throughout(30*time.Second, 330*time.Millisecond, func() { write(); check(time.Minute) })
	})
}

func TestRelay_GivesReadYourWritesAndConsistentReads(t *testing.T) {
	simulate(t, func(w *world) {
		w.startHome(3)
		leader, chain := w.leader(), w.startChain("shop", 3)
		leader.limit("shop", "in/")
		time.Sleep(5 * time.Second)
		// quickly fails the test if an operation waits for a timer instead of the network.
		quickly := func(what string, do func()) {
			began := time.Now()
			if do(); time.Since(began) > 6*wanLatency {
				w.Errorf("%s took %v", what, time.Since(began))
			}
		}
		for i, h := range slices.Concat(chain, chain) {
			value := strconv.Itoa(i)
			quickly("a write at "+h.name, func() { h.put("in/own", value) })
			h.expect("in/own", value, client.Stale())
			leader.put("in/other", value)
			quickly("a consistent read at "+h.name, func() { h.expect("in/other", value, client.Consistent()) })
			foreign := leader.put("out/key", value)
			quickly("a read after a foreign revision at "+h.name, func() { h.expect("in/other", value, client.MinIndex(foreign, time.Second)) })
			time.Sleep(1500 * time.Millisecond)
			quickly("a bounded read at "+h.name, func() { h.expect("in/other", value, client.MaxStale(500*time.Millisecond)) })
		}
	})
}

func TestRelay_ForwardsSessionsAndLocks(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		shop := w.startSite("shop", 2)
		id, _, err := shop[1].kv().CreateSession(w.ctx, client.Session{TTL: "2s"})
		w.must(err)
		shop[1].put("lock", "held", client.Acquire(id))
		holder := func(h *host) string {
			r, _, err := h.kv().Get(w.ctx, "lock", client.Stale())
			w.must(err)
			return r.Session
		}
		throughout(6*time.Second, time.Second, func() {
			_, _, err := shop[1].kv().RenewSession(w.ctx, id)
			w.must(err)
		})
		if holder(n1) != id || holder(shop[0]) != id {
			w.Fatal("the renewed session has lost its lock")
		}
		w.within(5*time.Second, "the session expires", func() bool { return holder(shop[1]) == "" })
		if _, _, err := shop[1].kv().Session(w.ctx, id); !errors.Is(err, command.ErrSessionNotFound) {
			w.Errorf("reading the expired session: %v", err)
		}
	})
}

func TestPropose_RepeatsOnlyIdempotentWritesAfterALostResponse(t *testing.T) {
	for _, relayed := range []bool{false, true} {
		for _, key := range []string{"", "once"} {
			t.Run(fmt.Sprintf("relayed=%v,key=%s", relayed, key), func(t *testing.T) {
				simulate(t, func(w *world) {
					n1 := w.startHome(1)
					shop := w.startSite("shop", 2)
					at := shop[0]
					if relayed {
						at = shop[1]
					}
					w.net.SetGrey(map[simnet.Direction]simnet.Grey{{From: n1.name, To: shop[0].name}: {OldConnsDead: true}})
					// The request is sent only once, because the Go client would hide a failure by repeating it.
					status, body := at.request("PUT", "/v1/kv/key?cas=0", "value", "Idempotency-Key", key)
					if key != "" && (status != 200 || strings.TrimSpace(body) != "true") || key == "" && !strings.Contains(body, command.ErrOutcomeUnknown.Message) {
						w.Errorf("the response is %d %s", status, body)
					}
					if history, _, err := n1.kv().History(w.ctx, "key", client.Span{}); err != nil || len(history) != 1 {
						w.Errorf("the write was applied %d times: %v", len(history), err)
					}
				})
			})
		}
	}
}

func TestPause_StopsOneEdgeAcrossRestarts(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		n1.put("key", "old")
		shop := w.startSite("shop", 2)
		relay, sibling := shop[0], shop[1]
		_, _, err := relay.kv().PauseReplica(w.ctx)
		w.must(err)
		n1.put("key", "new")
		w.awaitValue(5*time.Second, "key", "new", sibling)
		stop(relay)
		launch(relay)
		before := wanBytes(relay)
		time.Sleep(20 * time.Second)
		relay.expect("key", "old")
		if s := relay.status(); s.Status != "paused" || wanBytes(relay) != before {
			w.Errorf("the paused edge has used %d bytes, and reports %+v", wanBytes(relay)-before, s)
		}
		if _, _, err := relay.kv().Put(w.ctx, "key", nil); !errors.Is(err, command.ErrPaused) {
			w.Errorf("a write at the paused edge: %v", err)
		}
		_, _, err = relay.kv().ResumeReplica(w.ctx)
		w.must(err)
		relay.expect("key", "new", client.Consistent())
	})
}

func TestEdge_SurvivesCorruptionInTransit(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		e := w.startEdge("shop")
		dials := len(e.tap.addresses())
		w.net.SetLink("shop", simnet.Link{Spoil: 0.05})
		for i := range 100 {
			n1.put(strconv.Itoa(i), w.noise(500))
			time.Sleep(100 * time.Millisecond)
		}
		w.net.SetLink("shop", simnet.Link{})
		w.awaitEqual(settleTime, "", n1, e)
		if len(e.tap.addresses()) == dials {
			w.Error("the link was never corrupted")
		}
	})
}

func TestEdge_IdleSiteStaysWithinWANBudget(t *testing.T) {
	long.Skip(t)
	const (
		limit  = 10 // MB a day
		window = 2 * time.Minute
		// Each write is a packet with IPv4 and TCP headers, and may be acknowledged by one without data.
		overhead = 2 * 52
	)
	for name, busy := range map[string]bool{"idle cluster": false, "busy cluster": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.useTLS()
				n1 := w.startHome(1)
				n1.limit("shop", "in/")
				w.startLearner("east") // An edge that follows the leader must not keep dialing it.
				shop := w.startSite("shop", 3)
				time.Sleep(10 * time.Second)
				traffic := func() (sum int64) {
					for _, h := range shop {
						writes, bytes := h.WANTraffic()
						sum += bytes + writes*overhead
					}
					return sum
				}
				before := traffic()
				throughout(window, time.Second, func() {
					if busy {
						n1.put("out/key", time.Now().String())
					}
				})
				perDay := float64(traffic()-before) / 1e6 * float64(24*time.Hour/window)
				if w.Logf("%.1f MB a day", perDay); perDay > limit {
					w.Errorf("an idle site costs more than %d MB a day", limit)
				}
			})
		})
	}
}

func TestRun_LeavesNoGoroutines(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		shop := w.startSite("shop", 3)
		cutOff := w.startEdge("other")
		w.cutOff("other")
		time.Sleep(10 * time.Second)
		n1.fill("", 100, 2000)
		time.Sleep(wanLatency * 3 / 2)
		// Do not use stop, which closes the connections that a node has left open.
		for _, h := range append(shop, cutOff, n1) {
			began := time.Now()
			h.cancel()
			if <-h.exited; h.err != nil || time.Since(began) > time.Second {
				w.Errorf("%s stopped after %v with %v", h, time.Since(began), h.err)
			}
		}
		synctest.Wait()
		stacks := make([]byte, 4<<20)
		for stack := range strings.SplitSeq(string(stacks[:runtime.Stack(stacks, true)]), "\n\n") {
			if strings.Contains(stack, "feature/edges/edge.") || strings.Contains(stack, "EdgeLink") || strings.Contains(stack, "cmd/holdfast/agent.") {
				w.Errorf("a goroutine is left:\n%s", stack)
			}
		}
	})
}

func TestEdge_ReturnsFromAVoterToTheNodesInJoin(t *testing.T) {
	simulate(t, func(w *world) {
		w.startHome(3)
		learner := w.startLearner("east")
		e := w.startEdge("shop-1", learner)
		stop(learner)
		w.within(settleTime, "the edge follows a voter", func() bool { return e.upstream() != "" && e.upstream() != learner.name })
		w.start(learner)
		w.within(time.Minute, "the edge follows the learner again", func() bool { return e.upstream() == learner.name })
	})
}
