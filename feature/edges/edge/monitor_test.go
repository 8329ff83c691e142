package edge_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestPause_HoldsBackKeysButNotRevocations(t *testing.T) {
	for name, edges := range map[string]int{"alone": 1, "behind a relay": 2} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHomeWithACLs()
				n1.Put("key", "old")
				tokens := []client.Token{n1.CreateToken("first"), n1.CreateToken("second")}
				e := w.StartSite("shop", edges)[edges-1]
				_, _, err := e.KV().PauseReplica(w.Ctx)
				w.Must(err)
				for _, token := range tokens {
					time.Sleep(10 * time.Second)
					n1.Put("key", "value")
					_, _, err = e.As(token.SecretID).Get(w.Ctx, "key")
					w.Must(err)
					_, err = n1.KV().DeleteToken(w.Ctx, token.AccessorID)
					w.Must(err)
					w.Within(5*time.Second, "the token is rejected", func() bool {
						_, _, err := e.As(token.SecretID).Get(w.Ctx, "key")
						return err != nil
					})
					e.Expect("key", "old")
					if r := n1.Reports()[e.Name]; r.State != command.EdgePaused || isConfirmed(n1, "shop") {
						w.Errorf("%+v", r)
					}
					agenttest.Stop(e)
					agenttest.Launch(e)
				}
				operator, _, err := n1.KV().PutToken(w.Ctx, client.Token{Policies: []client.Link{{Name: "global-management"}}})
				w.Must(err)
				time.Sleep(10 * time.Second)
				_, _, err = e.As(operator.SecretID).ResumeReplica(w.Ctx)
				w.Must(err)
				e.Expect("key", "value", client.Consistent())
			})
		})
	}
}

func TestPause_HoldsBackKeysButNotRevocationsAtALearner(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeWithACLs()
		n1.Put("key", "old")
		tokens := []client.Token{n1.CreateToken("first"), n1.CreateToken("second")}
		h := w.StartLearner("east")
		_, _, err := h.KV().PauseReplica(w.Ctx)
		w.Must(err)
		for _, token := range tokens {
			time.Sleep(time.Minute)
			n1.Put("key", "value")
			_, _, err = h.As(token.SecretID).Get(w.Ctx, "key")
			w.Must(err)
			_, err = n1.KV().DeleteToken(w.Ctx, token.AccessorID)
			w.Must(err)
			w.Within(5*time.Second, "the token is rejected", func() bool {
				_, _, err := h.As(token.SecretID).Get(w.Ctx, "key")
				return errors.Is(err, command.ErrForbidden)
			})
			h.Expect("key", "old")
			agenttest.Stop(h)
			agenttest.Launch(h)
		}
		operator, _, err := n1.KV().PutToken(w.Ctx, client.Token{Policies: []client.Link{{Name: "global-management"}}})
		w.Must(err)
		time.Sleep(time.Minute)
		if _, _, err := h.As(tokens[0].SecretID).Get(w.Ctx, "key"); !errors.Is(err, command.ErrForbidden) {
			w.Errorf("after a restart, the deleted token gets %v", err)
		}
		_, _, err = h.As(operator.SecretID).ResumeReplica(w.Ctx)
		w.Must(err)
		w.AwaitValue(time.Minute, "key", "value", h)
	})
}

func TestPause_KeepsRevocationsAtALearnerThatRestartsWithoutALink(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeWithACLs()
		n1.Put("key", "value")
		deleted, kept := n1.CreateToken("deleted"), n1.CreateToken("kept")
		h := w.StartLearner("east")
		read := func(t client.Token) error {
			_, _, err := h.As(t.SecretID).Get(w.Ctx, "key")
			return err
		}
		_, _, err := h.KV().PauseReplica(w.Ctx)
		w.Must(err)
		w.Must(read(deleted))
		_, err = n1.KV().DeleteToken(w.Ctx, deleted.AccessorID)
		w.Must(err)
		w.Within(5*time.Second, "the token is rejected", func() bool { return errors.Is(read(deleted), command.ErrForbidden) })
		w.CutOff("east")
		for start := range 2 {
			synctest.Wait()
			agenttest.Stop(h)
			agenttest.Launch(h)
			w.Within(time.Minute, "the other token works", func() bool { return read(kept) == nil })
			if err := read(deleted); !errors.Is(err, command.ErrForbidden) {
				w.Errorf("after restart %d, the deleted token gets %v", start, err)
			}
		}
	})
}

func TestPause_LeavesAnUpstreamThatNoLongerFollows(t *testing.T) {
	for name, cutOff := range map[string]bool{"paused": false, "cut off": true} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHomeWithACLs()
				n1.Put("key", "old")
				token := n1.CreateToken("till")
				learner := w.StartLearner("east")
				e := w.StartEdge("shop", learner)
				w.Within(time.Minute, "the edge follows the learner", func() bool { return e.Upstream() == learner.Name })
				_, _, err := e.KV().PauseReplica(w.Ctx)
				w.Must(err)
				rejects := func() bool {
					_, _, err := e.As(token.SecretID).Get(w.Ctx, "key")
					return err != nil
				}
				agenttest.Throughout(10*time.Second, time.Second, func() {
					if rejects() {
						w.Fatal("the token is rejected before its deletion")
					}
				})
				if cutOff {
					w.Cut([]*agenttest.Host{learner}, []*agenttest.Host{n1})
				} else {
					_, _, err = learner.KV().PauseReplica(w.Ctx)
					w.Must(err)
				}
				n1.Put("key", "new")
				_, err = n1.KV().DeleteToken(w.Ctx, token.AccessorID)
				w.Must(err)
				w.Within(45*time.Second, "the token is rejected", rejects)
				e.Expect("key", "old")
				w.Within(agenttest.SettleTime, "home shows the pause", func() bool { return n1.Reports()[e.Name].State == command.EdgePaused })
			})
		})
	}
}

func TestPause_IsShownAtHomeAndCostsNoMoreTraffic(t *testing.T) {
	long.Skip(t)
	for name, edges := range map[string]int{"alone": 1, "behind a relay": 2} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHome(1)
				shop := w.StartSite("shop", edges)
				traffic := func() int64 {
					time.Sleep(10 * time.Second)
					before := agenttest.WANBytes(shop...)
					time.Sleep(time.Minute)
					return agenttest.WANBytes(shop...) - before
				}
				running, e, has := traffic(), shop[edges-1], n1.Put("key", "old")
				w.Within(agenttest.SettleTime, "the write is confirmed", func() bool { return n1.Reports()[e.Name].Applied >= has })
				_, _, err := e.KV().PauseReplica(w.Ctx)
				w.Must(err)
				if isConfirmed(n1, "shop") {
					w.Error("a paused edge has confirmed a write")
				}
				if paused := traffic(); paused > running*3/2 { // the reports are longer than fetch requests
					w.Errorf("the site uses %d bytes a minute, and %d without the pause", paused, running)
				}
				if r := n1.Reports()[e.Name]; r.State != command.EdgePaused || r.Problem != "" || r.Applied != has {
					w.Errorf("%+v", r)
				}
				if s, _, err := n1.KV().EdgeStatus(w.Ctx, e.Name); err != nil || s.Replica.Status != "paused" {
					w.Errorf("%+v, %v", s, err)
				}
				agenttest.Stop(e)
				w.Within(5*time.Second, "the edge is unreachable", func() bool { return !n1.Reports()[e.Name].Connected() })
				if _, _, err := n1.KV().EdgeLog(w.Ctx, e.Name, 0); !errors.Is(err, command.ErrEdgeUnreachable) {
					w.Errorf("the log of a stopped edge: %v", err)
				}
				w.Must(n1.KV().RemoveEdge(w.Ctx, e.Name))
				agenttest.Launch(e)
				e.ExpectRemoval(10*time.Second, "no such text")
			})
		})
	}
}

func TestInspectEdge_WorksFromAnyMemberAndThroughRelays(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.UseTLS()
		n1 := w.StartHomeWithACLs()
		east, west := w.StartLearner("east"), w.StartLearner("west")
		w.Cut([]*agenttest.Host{east}, []*agenttest.Host{west})
		shop := w.AddEdges("shop", 2, n1, east)
		w.Start(shop[0])
		shop[1].Config.LogLevel = hclog.Trace
		w.Start(shop[1])
		shop[1].Request("GET", "/v1/kv/requested?token="+w.Token, "", "", "")
		for _, member := range []*agenttest.Host{n1, east, west} {
			for _, e := range shop {
				s, _, err := member.KV().EdgeStatus(w.Ctx, e.Name)
				if err != nil || !s.Ready || s.Edge.Name != e.Name || s.Replica.TLS == nil || !slices.Equal(s.Replica.Edge.Path, e.Status().Edge.Path) {
					w.Errorf("the status of %s at %s: %+v, %v", e, member, s, err)
				}
				log, _, err := member.KV().EdgeLog(w.Ctx, e.Name, 0)
				if text := strings.Join(log.Lines, "\n"); err != nil || !strings.Contains(text, e.Name+": node is up") ||
					strings.Contains(text, w.Token) || strings.Contains(text, e.Config.TLS.JoinToken) || strings.Contains(text, "requested") {
					w.Errorf("the log of %s at %s: %s, %v", e, member, text, err)
				}
			}
		}
		if log, _, err := west.KV().EdgeLog(w.Ctx, shop[1].Name, 1); err != nil || len(log.Lines) != 1 {
			w.Errorf("one line: %q, %v", log.Lines, err)
		}
		if _, _, err := west.KV().EdgeStatus(w.Ctx, "n1"); !errors.Is(err, command.ErrUnknownEdge) {
			w.Errorf("a member's name: %v", err)
		}
		if _, _, err := shop[0].KV().EdgeStatus(w.Ctx, shop[1].Name); !errors.Is(err, command.ErrNotOnEdge) {
			w.Errorf("at an edge: %v", err)
		}
		shop[1].Hang()
		if _, _, err := west.KV().EdgeStatus(w.Ctx, shop[1].Name); !errors.Is(err, command.ErrEdgeUnreachable) {
			w.Errorf("a frozen edge: %v", err)
		}
	})
}

func TestScrape_AddsLittleToALearnersIdleTraffic(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		plain, feeder := w.StartLearner("east"), w.StartLearner("west")
		e := w.StartEdge("shop", feeder)
		writes := func(h *agenttest.Host) int64 { n, _ := h.WANTraffic(); return n }
		measure := func(each func()) (atPlain, atFeeder int64) {
			agenttest.Throughout(15*time.Second, 15*time.Second, each)
			atPlain, atFeeder = writes(plain), writes(feeder)
			agenttest.Throughout(time.Minute, 15*time.Second, each)
			return writes(plain) - atPlain, writes(feeder) - atFeeder
		}
		plainBefore, feederBefore := measure(func() {})
		plainAfter, feederAfter := measure(func() {
			if _, body := n1.Request("GET", "/metrics", "", "", ""); !strings.Contains(body, `holdfast_edges{state="level"} 1`) {
				w.Errorf("the leader does not count %s", e)
			}
		})
		// Pings in every interval would take 240 writes a minute.
		if plainAfter > plainBefore+20 || feederAfter > feederBefore+80 {
			w.Errorf("the writes in a minute rise from %d to %d without edges, and from %d to %d with one", plainBefore, plainAfter, feederBefore, feederAfter)
		}
	})
}
