package edge_test

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
)

func TestEdge_RevocationsFlowAfterTheLinkSlowsDown(t *testing.T) {
	long.Skip(t)
	for name, c := range map[string]struct {
		limit    time.Duration
		transfer func(w *world, n1, e *host)
	}{
		"before a prefix is added": {4 * time.Second, func(w *world, n1, _ *host) {
			w.throttle("shop", 50_000)
			n1.limit("shop", "config/", "menu/")
		}},
		"while a prefix is added": {8 * time.Second, func(w *world, n1, e *host) {
			before := wanBytes(e)
			n1.limit("shop", "config/", "menu/")
			w.within(settleTime, "the pages have grown", func() bool { return wanBytes(e) > before+900_000 })
			w.throttle("shop", 50_000)
		}},
		"during a backlog of writes": {8 * time.Second, func(w *world, n1, e *host) {
			before := wanBytes(e)
			n1.fill("config/", 2000, 3000)
			w.within(settleTime, "the pages have grown", func() bool { return wanBytes(e) > before+2_000_000 })
			w.throttle("shop", 50_000)
		}},
		"between bursts of writes": {4 * time.Second, func(w *world, n1, e *host) {
			w.awaitValue(settleTime, "config/image", n1.rewrite("config/image", 5, 500_000), e)
			throughout(10*time.Second, time.Second, func() { n1.put("config/price", w.noise(10)) })
			w.throttle("shop", 50_000)
			n1.rewrite("config/image", 1, 500_000)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				n1 := w.startHomeWithACLs()
				n1.limit("shop", "config/")
				n1.put("config/price", "old")
				n1.fill("config/", 700, 3000)
				n1.fill("menu/", 1400, 3000)
				token := n1.createToken("till", "shop")
				w.net.SetLink("shop", simnet.Link{Latency: 100 * time.Millisecond})
				e := w.startEdge("shop")
				w.within(settleTime, "the first copy is complete", func() bool { s := e.status(); return s.Status == "level" && s.HistoryFrom == 0 })
				rejected := func() bool {
					// A request with an unknown token may wait for the edge to catch up.
					ctx, cancel := context.WithTimeout(w.ctx, time.Second)
					defer cancel()
					_, _, err := e.as(token.SecretID).Get(ctx, "config/price")
					return err != nil
				}
				c.transfer(w, n1, e)
				throughout(time.Second, 100*time.Millisecond, func() {
					if rejected() {
						w.Fatal("a valid token is rejected")
					}
				})
				_, err := n1.kv().DeleteToken(w.ctx, token.AccessorID)
				w.must(err)
				w.within(c.limit, "the deleted token is rejected", rejected)
			})
		})
	}
}
