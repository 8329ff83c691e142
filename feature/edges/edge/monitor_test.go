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
)

func TestPause_HoldsBackKeysButNotRevocations(t *testing.T) {
	for name, edges := range map[string]int{"alone": 1, "behind a relay": 2} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				n1 := w.startHomeWithACLs()
				n1.put("key", "old")
				tokens := []client.Token{n1.createToken("first"), n1.createToken("second")}
				e := w.startSite("shop", edges)[edges-1]
				_, _, err := e.kv().PauseReplica(w.ctx)
				w.must(err)
				for _, token := range tokens {
					time.Sleep(10 * time.Second)
					n1.put("key", "value")
					_, _, err = e.as(token.SecretID).Get(w.ctx, "key")
					w.must(err)
					_, err = n1.kv().DeleteToken(w.ctx, token.AccessorID)
					w.must(err)
					w.within(5*time.Second, "the token is rejected", func() bool {
						_, _, err := e.as(token.SecretID).Get(w.ctx, "key")
						return err != nil
					})
					e.expect("key", "old")
					if r := n1.reports()[e.name]; r.State != command.EdgePaused || n1.isConfirmed("shop") {
						w.Errorf("%+v", r)
					}
					stop(e)
					launch(e)
				}
				operator, _, err := n1.kv().PutToken(w.ctx, client.Token{Policies: []client.Link{{Name: "global-management"}}})
				w.must(err)
				time.Sleep(10 * time.Second)
				_, _, err = e.as(operator.SecretID).ResumeReplica(w.ctx)
				w.must(err)
				e.expect("key", "value", client.Consistent())
			})
		})
	}
}

func TestPause_HoldsBackKeysButNotRevocationsAtALearner(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHomeWithACLs()
		n1.put("key", "old")
		tokens := []client.Token{n1.createToken("first"), n1.createToken("second")}
		h := w.startLearner("east")
		_, _, err := h.kv().PauseReplica(w.ctx)
		w.must(err)
		for _, token := range tokens {
			time.Sleep(time.Minute)
			n1.put("key", "value")
			_, _, err = h.as(token.SecretID).Get(w.ctx, "key")
			w.must(err)
			_, err = n1.kv().DeleteToken(w.ctx, token.AccessorID)
			w.must(err)
			w.within(5*time.Second, "the token is rejected", func() bool {
				_, _, err := h.as(token.SecretID).Get(w.ctx, "key")
				return errors.Is(err, command.ErrForbidden)
			})
			h.expect("key", "old")
			stop(h)
			launch(h)
		}
		operator, _, err := n1.kv().PutToken(w.ctx, client.Token{Policies: []client.Link{{Name: "global-management"}}})
		w.must(err)
		time.Sleep(time.Minute)
		if _, _, err := h.as(tokens[0].SecretID).Get(w.ctx, "key"); !errors.Is(err, command.ErrForbidden) {
			w.Errorf("after a restart, the deleted token gets %v", err)
		}
		_, _, err = h.as(operator.SecretID).ResumeReplica(w.ctx)
		w.must(err)
		w.awaitValue(time.Minute, "key", "value", h)
	})
}

func TestPause_KeepsRevocationsAtALearnerThatRestartsWithoutALink(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHomeWithACLs()
		n1.put("key", "value")
		deleted, kept := n1.createToken("deleted"), n1.createToken("kept")
		h := w.startLearner("east")
		read := func(t client.Token) error {
			_, _, err := h.as(t.SecretID).Get(w.ctx, "key")
			return err
		}
		_, _, err := h.kv().PauseReplica(w.ctx)
		w.must(err)
		w.must(read(deleted))
		_, err = n1.kv().DeleteToken(w.ctx, deleted.AccessorID)
		w.must(err)
		w.within(5*time.Second, "the token is rejected", func() bool { return errors.Is(read(deleted), command.ErrForbidden) })
		w.cutOff("east")
		for start := range 2 {
			synctest.Wait()
			stop(h)
			launch(h)
			w.within(time.Minute, "the other token works", func() bool { return read(kept) == nil })
			if err := read(deleted); !errors.Is(err, command.ErrForbidden) {
				w.Errorf("after restart %d, the deleted token gets %v", start, err)
			}
		}
	})
}

func TestPause_LeavesAnUpstreamThatNoLongerFollows(t *testing.T) {
	for name, cutOff := range map[string]bool{"paused": false, "cut off": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				n1 := w.startHomeWithACLs()
				n1.put("key", "old")
				token := n1.createToken("till")
				learner := w.startLearner("east")
				e := w.startEdge("shop", learner)
				w.within(time.Minute, "the edge follows the learner", func() bool { return e.upstream() == learner.name })
				_, _, err := e.kv().PauseReplica(w.ctx)
				w.must(err)
				rejects := func() bool {
					_, _, err := e.as(token.SecretID).Get(w.ctx, "key")
					return err != nil
				}
				throughout(10*time.Second, time.Second, func() {
					if rejects() {
						w.Fatal("the token is rejected before its deletion")
					}
				})
				if cutOff {
					w.cut([]*host{learner}, []*host{n1})
				} else {
					_, _, err = learner.kv().PauseReplica(w.ctx)
					w.must(err)
				}
				n1.put("key", "new")
				_, err = n1.kv().DeleteToken(w.ctx, token.AccessorID)
				w.must(err)
				w.within(45*time.Second, "the token is rejected", rejects)
				e.expect("key", "old")
				w.within(settleTime, "home shows the pause", func() bool { return n1.reports()[e.name].State == command.EdgePaused })
			})
		})
	}
}

func TestPause_IsShownAtHomeAndCostsNoMoreTraffic(t *testing.T) {
	for name, edges := range map[string]int{"alone": 1, "behind a relay": 2} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				n1 := w.startHome(1)
				shop := w.startSite("shop", edges)
				traffic := func() int64 {
					time.Sleep(10 * time.Second)
					before := wanBytes(shop...)
					time.Sleep(time.Minute)
					return wanBytes(shop...) - before
				}
				running, e, has := traffic(), shop[edges-1], n1.put("key", "old")
				w.within(settleTime, "the write is confirmed", func() bool { return n1.reports()[e.name].Applied >= has })
				_, _, err := e.kv().PauseReplica(w.ctx)
				w.must(err)
				if n1.isConfirmed("shop") {
					w.Error("a paused edge has confirmed a write")
				}
				if paused := traffic(); paused > running*3/2 { // the reports are longer than fetch requests
					w.Errorf("the site uses %d bytes a minute, and %d without the pause", paused, running)
				}
				if r := n1.reports()[e.name]; r.State != command.EdgePaused || r.Problem != "" || r.Applied != has {
					w.Errorf("%+v", r)
				}
				if s, _, err := n1.kv().EdgeStatus(w.ctx, e.name); err != nil || s.Replica.Status != "paused" {
					w.Errorf("%+v, %v", s, err)
				}
				stop(e)
				w.within(5*time.Second, "the edge is unreachable", func() bool { return !n1.reports()[e.name].Connected() })
				if _, _, err := n1.kv().EdgeLog(w.ctx, e.name, 0); !errors.Is(err, command.ErrEdgeUnreachable) {
					w.Errorf("the log of a stopped edge: %v", err)
				}
				w.must(n1.kv().RemoveEdge(w.ctx, e.name))
				launch(e)
				e.expectRemoval(10*time.Second, "no such text")
			})
		})
	}
}

func TestInspectEdge_WorksFromAnyMemberAndThroughRelays(t *testing.T) {
	simulate(t, func(w *world) {
		w.useTLS()
		n1 := w.startHomeWithACLs()
		east, west := w.startLearner("east"), w.startLearner("west")
		w.cut([]*host{east}, []*host{west})
		shop := w.addEdges("shop", 2, n1, east)
		w.start(shop[0])
		shop[1].cfg.LogLevel = hclog.Trace
		w.start(shop[1])
		shop[1].request("GET", "/v1/kv/requested?token="+w.token, "", "", "")
		for _, member := range []*host{n1, east, west} {
			for _, e := range shop {
				s, _, err := member.kv().EdgeStatus(w.ctx, e.name)
				if err != nil || !s.Ready || s.Edge.Name != e.name || s.Replica.TLS == nil || !slices.Equal(s.Replica.Edge.Path, e.status().Edge.Path) {
					w.Errorf("the status of %s at %s: %+v, %v", e, member, s, err)
				}
				log, _, err := member.kv().EdgeLog(w.ctx, e.name, 0)
				if text := strings.Join(log.Lines, "\n"); err != nil || !strings.Contains(text, e.name+": node is up") ||
					strings.Contains(text, w.token) || strings.Contains(text, e.cfg.TLS.JoinToken) || strings.Contains(text, "requested") {
					w.Errorf("the log of %s at %s: %s, %v", e, member, text, err)
				}
			}
		}
		if log, _, err := west.kv().EdgeLog(w.ctx, shop[1].name, 1); err != nil || len(log.Lines) != 1 {
			w.Errorf("one line: %q, %v", log.Lines, err)
		}
		if _, _, err := west.kv().EdgeStatus(w.ctx, "n1"); !errors.Is(err, command.ErrUnknownEdge) {
			w.Errorf("a member's name: %v", err)
		}
		if _, _, err := shop[0].kv().EdgeStatus(w.ctx, shop[1].name); !errors.Is(err, command.ErrNotOnEdge) {
			w.Errorf("at an edge: %v", err)
		}
		shop[1].hang()
		if _, _, err := west.kv().EdgeStatus(w.ctx, shop[1].name); !errors.Is(err, command.ErrEdgeUnreachable) {
			w.Errorf("a frozen edge: %v", err)
		}
	})
}

func TestScrape_AddsLittleToALearnersIdleTraffic(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		plain, feeder := w.startLearner("east"), w.startLearner("west")
		e := w.startEdge("shop", feeder)
		writes := func(h *host) int64 { n, _ := h.WANTraffic(); return n }
		measure := func(each func()) (atPlain, atFeeder int64) {
			throughout(15*time.Second, 15*time.Second, each)
			atPlain, atFeeder = writes(plain), writes(feeder)
			throughout(time.Minute, 15*time.Second, each)
			return writes(plain) - atPlain, writes(feeder) - atFeeder
		}
		plainBefore, feederBefore := measure(func() {})
		plainAfter, feederAfter := measure(func() {
			if _, body := n1.request("GET", "/metrics", "", "", ""); !strings.Contains(body, `holdfast_edges{state="level"} 1`) {
				w.Errorf("the leader does not count %s", e)
			}
		})
		// Pings in every interval would take 240 writes a minute.
		if plainAfter > plainBefore+20 || feederAfter > feederBefore+80 {
			w.Errorf("the writes in a minute rise from %d to %d without edges, and from %d to %d with one", plainBefore, plainAfter, feederBefore, feederAfter)
		}
	})
}
