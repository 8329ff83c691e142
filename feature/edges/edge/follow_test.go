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
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
)

func TestEdge_IsNeverDialedFromAnotherSite(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(3)
		east := w.StartLearner("east")
		shop := w.StartSite("shop", 2)
		other := w.StartEdge("other", east)
		shop[1].Put("key", "from the shop")
		n1.Put("key", "from home", client.Await("shop", 5*time.Second))
		for _, h := range w.Hosts {
			_, _, err := h.KV().Sites(w.Ctx)
			w.Must(err)
			h.Reports()
		}
		time.Sleep(10 * time.Second)
		for _, from := range w.Hosts {
			for _, address := range from.Tap.Addresses() {
				name, _, _ := strings.Cut(address, ":")
				if to := w.Named(name); to.Config.Role == command.RoleEdge && to.Site != from.Site {
					w.Errorf("%s has dialed %s", from, address)
				}
			}
		}
		servers, _, err := n1.KV().RaftConfiguration(w.Ctx)
		if err != nil || len(servers) != 4 {
			w.Errorf("Raft's configuration is %+v, %v; want only the members", servers, err)
		}
		other.Expect("key", "from home")
	})
}

func TestEdge_HasTheRevisionsAndHistoryOfAMember(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Limit("shop", "in/")
		write := func(round string) {
			n1.Put("in/key", round)
			n1.Put("out/key", round)
			n1.Put("in/gone", round)
			_, _, err := n1.KV().Delete(w.Ctx, "in/gone")
			w.Must(err)
		}
		write("before the first copy")
		shop := w.StartSite("shop", 2)
		stream := shop[1].Watch("in/")
		write("while following")
		changes := func(h *agenttest.Host) (all string) {
			_, _, err := h.KV().Changes(w.Ctx, "in/", client.Span{From: 1}, func(c client.Change) error {
				all += fmt.Sprintln(c.Index, c.Op, c.Record, c.Prev, c.Time)
				return nil
			}, client.Consistent())
			w.Must(err)
			return all
		}
		for _, h := range shop {
			if got, want := changes(h), changes(n1); got != want {
				w.Errorf("%s has the changes\n%s\nwant\n%s", h, got, want)
			}
		}
		time.Sleep(time.Second)
		if keys, err := stream.Result(); err != nil || !slices.Equal(keys, []string{"in/key", "in/gone", "in/gone"}) {
			w.Errorf("the stream has delivered %v, %v", keys, err)
		}
	})
}

func TestEdge_AvoidsTheLeader(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.StartHome(3)
		leader := w.Leader()
		var edges []*agenttest.Host
		for i := range 6 {
			edges = append(edges, w.StartEdge("shop"+strconv.Itoa(i)))
			if edges[i].Upstream() == leader.Name {
				w.Errorf("%s follows the leader", edges[i])
			}
		}
		next := edges[0].Upstream()
		_, err := leader.KV().TransferLeader(w.Ctx, next)
		w.Must(err)
		// Moving must not fail a write, although the writes have no idempotency keys.
		w.Within(10*time.Second, "the edge leaves the new leader", func() bool {
			edges[0].Put("key", time.Now().String())
			return edges[0].Upstream() != next
		})
		w.Within(10*time.Second, "all edges leave the new leader", func() bool {
			return !slices.ContainsFunc(edges, func(h *agenttest.Host) bool { return h.Upstream() == next })
		})
	})
}

func TestEdge_ResumesAtAnotherMember(t *testing.T) {
	long.Skip(t)
	for name, c := range map[string]struct {
		fault func(w *agenttest.World, upstream *agenttest.Host)
		limit time.Duration
	}{
		"killed":     {func(_ *agenttest.World, h *agenttest.Host) { h.KillProcess() }, time.Second},
		"power loss": {func(_ *agenttest.World, h *agenttest.Host) { h.PowerOff() }, 9 * time.Second},
		"hanging":    {func(_ *agenttest.World, h *agenttest.Host) { h.Hang() }, 9 * time.Second},
		"cut off from the leader": {func(w *agenttest.World, h *agenttest.Host) {
			w.Cut([]*agenttest.Host{h}, slices.DeleteFunc(slices.Clone(w.Voters), func(v *agenttest.Host) bool { return v == h }))
		}, 10 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				w.StartHome(3)
				leader, e := w.Leader(), w.StartEdge("shop")
				stream := e.Watch("")
				c.fault(w, w.Named(e.Upstream()))
				leader.Put("a", "1")
				leader.Put("b", "2")
				w.AwaitValue(c.limit, "b", "2", e)
				e.Put("c", "3")
				time.Sleep(time.Second)
				if keys, err := stream.Result(); err != nil || !slices.Equal(keys, []string{"a", "b", "c"}) {
					w.Errorf("the stream has delivered %v, %v", keys, err)
				}
			})
		})
	}
}

func TestEdge_ResumesSoonAfterAnOutageOfAnyLength(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		e := w.StartEdge("shop")
		for outage := 2 * time.Second; outage < 50*time.Second; outage += 3 * time.Second {
			w.CutOff("shop")
			n1.Put("key", outage.String())
			time.Sleep(outage)
			w.Heal()
			w.AwaitValue(10*time.Second, "key", outage.String(), e)
		}
	})
}

func TestEdge_ServesAfterARestartWhileCutOff(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Limit("shop", "in/")
		e := w.StartEdge("shop")
		e.Put("in/key", "old")
		w.CutOff("shop")
		cut := time.Now()
		n1.Put("in/key", "new")
		agenttest.Stop(e)
		time.Sleep(20 * time.Second)
		agenttest.Launch(e)
		w.AwaitValue(time.Second, "in/key", "old", e)

		_, meta, err := e.KV().Get(w.Ctx, "in/key")
		if err != nil || meta.StalenessKnown || meta.KnownLeader || meta.FreshAsOf.After(cut) || cut.Sub(meta.FreshAsOf) > 5*time.Second || meta.LastContact < time.Since(cut)-time.Second {
			w.Errorf("%v after the cut at %v, a read reports %+v, %v", time.Since(cut), cut, meta, err)
		}
		for want, read := range map[error]client.ReadOption{command.ErrTooStale: client.MaxStale(time.Hour), command.ErrNoLeader: client.Consistent()} {
			if _, _, err := e.KV().Get(w.Ctx, "in/key", read); !errors.Is(err, want) {
				w.Errorf("got %v, want %v", err, want)
			}
		}
		if _, _, err := e.KV().Get(w.Ctx, "out/key"); !errors.Is(err, command.ErrOutsideSubset) {
			w.Errorf("a read outside the subset: %v", err)
		}
		if _, _, err := e.KV().Put(w.Ctx, "in/key", nil); !errors.Is(err, command.ErrNoLeader) {
			w.Errorf("a write: %v", err)
		}
		if s := e.Status(); s.Status != "cut-off" || e.KV().Ready(w.Ctx) != nil {
			w.Errorf("the edge should be cut off but ready: %+v", s)
		}
		w.Heal()
		w.AwaitValue(10*time.Second, "in/key", "new", e)
	})
}

func TestEdge_IsNotReadyBeforeItsFirstCopy(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.StartHome(1).Put("key", "value")
		e := w.AddEdges("shop", 1)[0]
		w.CutOff("shop")
		agenttest.Launch(e)
		time.Sleep(time.Second)
		if _, _, err := e.KV().Get(w.Ctx, "key", client.Stale()); !errors.Is(err, command.ErrNotReady) || e.KV().Ready(w.Ctx) == nil {
			w.Errorf("an edge without data responds with %v", err)
		}
	})
}

func TestStaleness_IsTrueThroughThreeRelays(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		chain := w.StartChain("shop", 4)
		if path := chain[3].Status().Edge.Path; !slices.Equal(path, []string{"shop-3", "shop-2", "shop-1", "n1"}) {
			w.Fatalf("the path is %v", path)
		}
		var acknowledged []time.Time // by the value that was written
		write := func() {
			n1.Put("counter", strconv.Itoa(len(acknowledged)))
			acknowledged = append(acknowledged, time.Now())
		}
		check := func(limit time.Duration) {
			for _, h := range chain {
				began := time.Now()
				r, meta, err := h.KV().Get(w.Ctx, "counter", client.Stale())
				w.Must(err)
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
		w.AwaitValue(time.Second, "counter", "0", chain...)
		agenttest.Throughout(10*time.Second, 330*time.Millisecond, func() { check(8 * time.Second) })
		w.Net.SetLink("shop", simnet.Link{Latency: 100 * time.Millisecond, Jitter: 300 * time.Millisecond})
		agenttest.Throughout(5*time.Second, 70*time.Millisecond, func() { write(); check(8 * time.Second) })
		w.Cut(chain[:1], w.Voters)
		agenttest.Throughout(30*time.Second, 330*time.Millisecond, func() { write(); check(time.Minute) })
	})
}

func TestRelay_GivesReadYourWritesAndConsistentReads(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.StartHome(3)
		leader, chain := w.Leader(), w.StartChain("shop", 3)
		leader.Limit("shop", "in/")
		time.Sleep(5 * time.Second)
		// quickly fails the test if an operation waits for a timer instead of the network.
		quickly := func(what string, do func()) {
			began := time.Now()
			do()
			if time.Since(began) > 6*agenttest.WANLatency {
				w.Errorf("%s took %v", what, time.Since(began))
			}
		}
		for i, h := range slices.Concat(chain, chain) {
			value := strconv.Itoa(i)
			quickly("a write at "+h.Name, func() { h.Put("in/own", value) })
			h.Expect("in/own", value, client.Stale())
			leader.Put("in/other", value)
			quickly("a consistent read at "+h.Name, func() { h.Expect("in/other", value, client.Consistent()) })
			foreign := leader.Put("out/key", value)
			quickly("a read after a foreign revision at "+h.Name, func() { h.Expect("in/other", value, client.MinIndex(foreign, time.Second)) })
			time.Sleep(1500 * time.Millisecond)
			quickly("a bounded read at "+h.Name, func() { h.Expect("in/other", value, client.MaxStale(500*time.Millisecond)) })
		}
	})
}

func TestRelay_ForwardsSessionsAndLocks(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		shop := w.StartSite("shop", 2)
		id, _, err := shop[1].KV().CreateSession(w.Ctx, client.Session{TTL: "2s"})
		w.Must(err)
		shop[1].Put("lock", "held", client.Acquire(id))
		holder := func(h *agenttest.Host) string {
			r, _, err := h.KV().Get(w.Ctx, "lock", client.Stale())
			w.Must(err)
			return r.Session
		}
		agenttest.Throughout(6*time.Second, time.Second, func() {
			_, _, err := shop[1].KV().RenewSession(w.Ctx, id)
			w.Must(err)
		})
		if holder(n1) != id || holder(shop[0]) != id {
			w.Fatal("the renewed session has lost its lock")
		}
		w.Within(5*time.Second, "the session expires", func() bool { return holder(shop[1]) == "" })
		if _, _, err := shop[1].KV().Session(w.Ctx, id); !errors.Is(err, command.ErrSessionNotFound) {
			w.Errorf("reading the expired session: %v", err)
		}
	})
}

func TestPropose_RepeatsOnlyIdempotentWritesAfterALostResponse(t *testing.T) {
	for _, relayed := range []bool{false, true} {
		for _, key := range []string{"", "once"} {
			t.Run(fmt.Sprintf("relayed=%v,key=%s", relayed, key), func(t *testing.T) {
				agenttest.Simulate(t, func(w *agenttest.World) {
					n1 := w.StartHome(1)
					shop := w.StartSite("shop", 2)
					at := shop[0]
					if relayed {
						at = shop[1]
					}
					w.Net.SetGrey(map[simnet.Direction]simnet.Grey{{From: n1.Name, To: shop[0].Name}: {OldConnsDead: true}})
					// The request is sent only once, because the Go client would hide a failure by repeating it.
					status, body := at.Request("PUT", "/v1/kv/key?cas=0", "value", "Idempotency-Key", key)
					if (key != "" && (status != 200 || strings.TrimSpace(body) != "true")) || (key == "" && !strings.Contains(body, command.ErrOutcomeUnknown.Message)) {
						w.Errorf("the response is %d %s", status, body)
					}
					if history, _, err := n1.KV().History(w.Ctx, "key", client.Span{}); err != nil || len(history) != 1 {
						w.Errorf("the write was applied %d times: %v", len(history), err)
					}
				})
			})
		}
	}
}

func TestPause_StopsOneEdgeAcrossRestarts(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Put("key", "old")
		shop := w.StartSite("shop", 2)
		relay, sibling := shop[0], shop[1]
		_, _, err := relay.KV().PauseReplica(w.Ctx)
		w.Must(err)
		n1.Put("key", "new")
		w.AwaitValue(5*time.Second, "key", "new", sibling)
		agenttest.Stop(relay)
		agenttest.Launch(relay)
		before := agenttest.WANBytes(relay)
		time.Sleep(20 * time.Second)
		relay.Expect("key", "old")
		if s := relay.Status(); s.Status != "paused" || agenttest.WANBytes(relay) != before {
			w.Errorf("the paused edge has used %d bytes, and reports %+v", agenttest.WANBytes(relay)-before, s)
		}
		if _, _, err := relay.KV().Put(w.Ctx, "key", nil); !errors.Is(err, command.ErrPaused) {
			w.Errorf("a write at the paused edge: %v", err)
		}
		_, _, err = relay.KV().ResumeReplica(w.Ctx)
		w.Must(err)
		relay.Expect("key", "new", client.Consistent())
	})
}

func TestEdge_SurvivesCorruptionInTransit(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		e := w.StartEdge("shop")
		dials := len(e.Tap.Addresses())
		w.Net.SetLink("shop", simnet.Link{Spoil: 0.05})
		for i := range 100 {
			n1.Put(strconv.Itoa(i), w.Noise(500))
			time.Sleep(100 * time.Millisecond)
		}
		w.Net.SetLink("shop", simnet.Link{})
		w.AwaitEqual(agenttest.SettleTime, "", n1, e)
		if len(e.Tap.Addresses()) == dials {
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
			agenttest.Simulate(t, func(w *agenttest.World) {
				w.UseTLS()
				n1 := w.StartHome(1)
				n1.Limit("shop", "in/")
				w.StartLearner("east") // An edge that follows the leader must not keep dialing it.
				shop := w.StartSite("shop", 3)
				time.Sleep(10 * time.Second)
				traffic := func() (sum int64) {
					for _, h := range shop {
						writes, bytes := h.WANTraffic()
						sum += bytes + writes*overhead
					}
					return sum
				}
				before := traffic()
				agenttest.Throughout(window, time.Second, func() {
					if busy {
						n1.Put("out/key", time.Now().String())
					}
				})
				perDay := float64(traffic()-before) / 1e6 * float64(24*time.Hour/window)
				w.Logf("%.1f MB a day", perDay)
				if perDay > limit {
					w.Errorf("an idle site costs more than %d MB a day", limit)
				}
			})
		})
	}
}

func TestRun_LeavesNoGoroutines(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		shop := w.StartSite("shop", 3)
		cutOff := w.StartEdge("other")
		w.CutOff("other")
		time.Sleep(10 * time.Second)
		n1.Fill("", 100, 2000)
		time.Sleep(agenttest.WANLatency * 3 / 2)
		// Do not use stop, which closes the connections that a node has left open.
		for _, h := range append(shop, cutOff, n1) {
			began := time.Now()
			h.Cancel()
			<-h.Exited
			if h.Err != nil || time.Since(began) > time.Second {
				w.Errorf("%s stopped after %v with %v", h, time.Since(began), h.Err)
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
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.StartHome(3)
		learner := w.StartLearner("east")
		e := w.StartEdge("shop-1", learner)
		agenttest.Stop(learner)
		w.Within(agenttest.SettleTime, "the edge follows a voter", func() bool { return e.Upstream() != "" && e.Upstream() != learner.Name })
		w.Start(learner)
		w.Within(time.Minute, "the edge follows the learner again", func() bool { return e.Upstream() == learner.Name })
	})
}
