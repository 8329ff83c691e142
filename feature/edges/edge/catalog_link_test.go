package edge_test

import (
	"context"
	"encoding/hex"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// createSessions creates n sessions of an edge. Their names take size bytes even if they are compressed.
func (h *host) createSessions(of *host, n, size int) {
	h.w.Helper()
	for range n {
		status, response := h.request("PUT", "/v1/session/create", `{"Node": "`+of.name+`", "Name": "`+hex.EncodeToString([]byte(h.w.noise(size)))+`"}`, "X-Consul-Token", h.w.token)
		if status != 200 {
			h.w.Fatal(status, response)
		}
	}
}

func (h *host) countSessions() int {
	all, _, _ := h.kv().Sessions(h.w.ctx, client.Stale())
	return len(all)
}

func TestCatalog_IsNotSentAgainAfterRestarts(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHomeWithACLs()
		n1.put("key", "value")
		shop := w.startChain("shop", 2)
		n1.createSessions(shop[0], 40, 10_000)
		token := n1.createToken("till")
		w.within(time.Second, "the token has arrived", func() bool {
			_, _, err := shop[1].as(token.SecretID).Get(w.ctx, "key", client.Stale())
			return err == nil
		})
		stop(w.hosts...)
		w.start(n1)
		_, err := n1.kv().DeleteToken(w.ctx, token.AccessorID)
		w.must(err)
		before := wanBytes(shop...)
		w.start(shop...)
		if _, _, err := shop[1].as(token.SecretID).Get(w.ctx, "key", client.Stale()); err == nil || shop[1].countSessions() != 40 {
			w.Errorf("the deleted token gets %v, and the edge has %d sessions", err, shop[1].countSessions())
		}
		if n := wanBytes(shop...) - before; n > 20_000 {
			w.Errorf("the site has exchanged %d bytes for one deleted token", n)
		}
	})
}

func TestCatalog_RevocationOvertakesSessionsOnASlowLink(t *testing.T) {
	long.Skip(t)
	simulate(t, func(w *world) {
		n1 := w.startHomeWithACLs()
		n1.put("key", "value")
		early, late := n1.createToken("early"), n1.createToken("late")
		e := w.startEdge("shop")
		stop(e)
		n1.createSessions(e, 50, 20_000)
		revoke := func(t client.Token) {
			_, err := n1.kv().DeleteToken(w.ctx, t.AccessorID)
			w.must(err)
		}
		awaitRevoked := func(t client.Token) {
			w.Helper()
			time.Sleep(3 * time.Second)
			if n := e.countSessions(); n == 0 || n == 50 {
				w.Fatalf("the edge has %d sessions, so it is not in the middle of fetching them", n)
			}
			// The edge asks the leader about a token that it does not have, which takes longer than this.
			ctx, cancel := context.WithTimeout(w.ctx, 100*time.Millisecond)
			defer cancel()
			if _, _, err := e.as(t.SecretID).Get(ctx, "key", client.Stale()); err == nil {
				w.Errorf("the token %s is still valid", t.Description)
			}
		}
		revoke(early)
		w.throttle("shop", 50_000)
		launch(e)
		awaitRevoked(early)
		_, _, err := e.as(late.SecretID).Get(w.ctx, "key", client.Stale())
		w.must(err)
		revoke(late)
		awaitRevoked(late)
		w.within(time.Minute, "the edge has caught up", func() bool { return e.status().Status == "level" })
		if n := e.countSessions(); n != 50 {
			w.Errorf("the edge has caught up with %d sessions", n)
		}
	})
}
