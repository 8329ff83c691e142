package edge_test

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
)

func TestEdge_RevocationsFlowAfterTheLinkSlowsDown(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	for name, c := range map[string]struct {
		limit    time.Duration
		transfer func(w *agenttest.World, n1, e *agenttest.Host)
	}{
		"before a prefix is added": {4 * time.Second, func(w *agenttest.World, n1, _ *agenttest.Host) {
			w.Throttle("shop", 50_000)
			n1.Limit("shop", "config/", "menu/")
		}},
		"while a prefix is added": {8 * time.Second, func(w *agenttest.World, n1, e *agenttest.Host) {
			before := agenttest.WANBytes(e)
			n1.Limit("shop", "config/", "menu/")
			w.Within(agenttest.SettleTime, "the pages have grown", func() bool { return agenttest.WANBytes(e) > before+900_000 })
			w.Throttle("shop", 50_000)
		}},
		"during a backlog of writes": {8 * time.Second, func(w *agenttest.World, n1, e *agenttest.Host) {
			before := agenttest.WANBytes(e)
			n1.Fill("config/", 2000, 3000)
			w.Within(agenttest.SettleTime, "the pages have grown", func() bool { return agenttest.WANBytes(e) > before+2_000_000 })
			w.Throttle("shop", 50_000)
		}},
		"between bursts of writes": {4 * time.Second, func(w *agenttest.World, n1, e *agenttest.Host) {
			w.AwaitValue(agenttest.SettleTime, "config/image", n1.Rewrite("config/image", 5, 500_000), e)
			agenttest.Throughout(10*time.Second, time.Second, func() { n1.Put("config/price", w.Noise(10)) })
			w.Throttle("shop", 50_000)
			n1.Rewrite("config/image", 1, 500_000)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHomeWithACLs()
				n1.Limit("shop", "config/")
				n1.Put("config/price", "old")
				n1.Fill("config/", 700, 3000)
				n1.Fill("menu/", 1400, 3000)
				token := n1.CreateToken("till", "shop")
				w.Net.SetLink("shop", simnet.Link{Latency: 100 * time.Millisecond})
				e := w.StartEdge("shop")
				w.Within(agenttest.SettleTime, "the first copy is complete", func() bool { s := e.Status(); return s.Status == "level" && s.HistoryFrom == 0 })
				rejected := func() bool {
					// A request with an unknown token may wait for the edge to catch up.
					ctx, cancel := context.WithTimeout(w.Ctx, time.Second)
					defer cancel()
					_, _, err := e.As(token.SecretID).Get(ctx, "config/price")
					return err != nil
				}
				c.transfer(w, n1, e)
				agenttest.Throughout(time.Second, 100*time.Millisecond, func() {
					if rejected() {
						w.Fatal("a valid token is rejected")
					}
				})
				_, err := n1.KV().DeleteToken(w.Ctx, token.AccessorID)
				w.Must(err)
				w.Within(c.limit, "the deleted token is rejected", rejected)
			})
		})
	}
}
