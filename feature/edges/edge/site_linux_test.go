package edge_test

import (
	"testing"

	"github.com/holdfast-db/holdfast/client"
)

// An edge with a full disk has the newest catalog of its site, but not the newest keys.
func TestSite_SharesRevocationsWhileCutOff(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHomeWithACLs()
		n1.put("key", "value")
		token := n1.createToken("leaked", "shop")
		shop := w.addEdges("shop", 2)
		fill, _ := onSmallDisk(shop[0])
		w.start(shop...)
		fill()
		value := w.noise(400 << 10)
		n1.put("large", value)
		w.awaitValue(settleTime, "large", value, shop[1])
		stop(shop[1])

		rejects := func(h *host) func() bool {
			return func() bool {
				_, _, err := h.as(token.SecretID).Get(w.ctx, "key", client.Stale())
				return err != nil
			}
		}
		_, err := n1.kv().DeleteToken(w.ctx, token.AccessorID)
		w.must(err)
		w.within(settleTime, "the edge with the full disk rejects the token", rejects(shop[0]))
		w.cutOff("shop")
		launch(shop[1])
		w.awaitValue(settleTime, "large", value, shop[1])
		w.within(settleTime, "its sibling rejects the token", rejects(shop[1]))
	})
}
