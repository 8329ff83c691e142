package edge_test

import (
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
)

// An edge with a full disk has the newest catalog of its site, but not the newest keys.
func TestSite_SharesRevocationsWhileCutOff(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeWithACLs()
		n1.Put("key", "value")
		token := n1.CreateToken("leaked", "shop")
		shop := w.AddEdges("shop", 2)
		fill, _ := agenttest.OnSmallDisk(shop[0])
		w.Start(shop...)
		fill()
		value := w.Noise(400 << 10)
		n1.Put("large", value)
		w.AwaitValue(agenttest.SettleTime, "large", value, shop[1])
		agenttest.Stop(shop[1])

		rejects := func(h *agenttest.Host) func() bool {
			return func() bool {
				_, _, err := h.As(token.SecretID).Get(w.Ctx, "key", client.Stale())
				return err != nil
			}
		}
		_, err := n1.KV().DeleteToken(w.Ctx, token.AccessorID)
		w.Must(err)
		w.Within(agenttest.SettleTime, "the edge with the full disk rejects the token", rejects(shop[0]))
		w.CutOff("shop")
		agenttest.Launch(shop[1])
		w.AwaitValue(agenttest.SettleTime, "large", value, shop[1])
		w.Within(agenttest.SettleTime, "its sibling rejects the token", rejects(shop[1]))
	})
}
