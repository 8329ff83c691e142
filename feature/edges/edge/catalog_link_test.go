package edge_test

import (
	"context"
	"encoding/hex"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// createSessions creates n sessions of an edge. Their names take size bytes even if they are compressed.
func createSessions(h *agenttest.Host, of *agenttest.Host, n, size int) {
	h.World.Helper()
	for range n {
		status, response := h.Request("PUT", "/v1/session/create", `{"Node": "`+of.Name+`", "Name": "`+hex.EncodeToString([]byte(h.World.Noise(size)))+`"}`, "X-Consul-Token", h.World.Token)
		if status != 200 {
			h.World.Fatal(status, response)
		}
	}
}

func countSessions(h *agenttest.Host) int {
	all, _, _ := h.KV().Sessions(h.World.Ctx, client.Stale())
	return len(all)
}

func TestCatalog_IsNotSentAgainAfterRestarts(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeWithACLs()
		n1.Put("key", "value")
		shop := w.StartChain("shop", 2)
		createSessions(n1, shop[0], 40, 10_000)
		token := n1.CreateToken("till")
		w.Within(time.Second, "the token has arrived", func() bool {
			_, _, err := shop[1].As(token.SecretID).Get(w.Ctx, "key", client.Stale())
			return err == nil
		})
		agenttest.Stop(w.Hosts...)
		w.Start(n1)
		_, err := n1.KV().DeleteToken(w.Ctx, token.AccessorID)
		w.Must(err)
		before := agenttest.WANBytes(shop...)
		w.Start(shop...)
		if _, _, err := shop[1].As(token.SecretID).Get(w.Ctx, "key", client.Stale()); err == nil || countSessions(shop[1]) != 40 {
			w.Errorf("the deleted token gets %v, and the edge has %d sessions", err, countSessions(shop[1]))
		}
		if n := agenttest.WANBytes(shop...) - before; n > 20_000 {
			w.Errorf("the site has exchanged %d bytes for one deleted token", n)
		}
	})
}

func TestCatalog_RevocationOvertakesSessionsOnASlowLink(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeWithACLs()
		n1.Put("key", "value")
		early, late := n1.CreateToken("early"), n1.CreateToken("late")
		e := w.StartEdge("shop")
		agenttest.Stop(e)
		createSessions(n1, e, 50, 20_000)
		revoke := func(t client.Token) {
			_, err := n1.KV().DeleteToken(w.Ctx, t.AccessorID)
			w.Must(err)
		}
		awaitRevoked := func(t client.Token) {
			w.Helper()
			time.Sleep(3 * time.Second)
			if n := countSessions(e); n == 0 || n == 50 {
				w.Fatalf("the edge has %d sessions, so it is not in the middle of fetching them", n)
			}
			// The edge asks the leader about a token that it does not have, which takes longer than this.
			ctx, cancel := context.WithTimeout(w.Ctx, 100*time.Millisecond)
			defer cancel()
			if _, _, err := e.As(t.SecretID).Get(ctx, "key", client.Stale()); err == nil {
				w.Errorf("the token %s is still valid", t.Description)
			}
		}
		revoke(early)
		w.Throttle("shop", 50_000)
		agenttest.Launch(e)
		awaitRevoked(early)
		_, _, err := e.As(late.SecretID).Get(w.Ctx, "key", client.Stale())
		w.Must(err)
		revoke(late)
		awaitRevoked(late)
		w.Within(time.Minute, "the edge has caught up", func() bool { return e.Status().Status == "level" })
		if n := countSessions(e); n != 50 {
			w.Errorf("the edge has caught up with %d sessions", n)
		}
	})
}
