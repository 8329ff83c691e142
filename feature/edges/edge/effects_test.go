package edge_test

import (
	"context"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
)

func TestMove_AtAnEdgeHasItsEffectsOnOtherSites(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		office := w.StartEdge("office").KV()
		n1.Limit("shop-*", "config/", "shops/{site}/")
		shop := w.StartEdge("shop-1").KV()
		w.StartEdge("shop-2")
		for _, key := range []string{"hq/pay/ann", "shops/shop-1/pins/a", "config/menu/a"} {
			_, _, err := n1.KV().Put(w.Ctx, key, []byte("1"))
			w.Must(err)
		}
		for _, c := range []struct {
			at              *client.Client
			from, to, kinds string
		}{
			{office, "hq/pay/", "config/pay/", "expose"},
			{office, "hq/", "shops/", "none"},
			{office, "hq/pay/", "shops/shop-2/", "none"},
			{office, "config/menu/", "hq/menu/", "withdraw"},
			{office, "hq/pay/", "hq/salaries/", "none"},
			{shop, "shops/shop-1/pins/", "config/pins/", "expose"},
			{shop, "shops/shop-1/pins/", "shops/shop-1/old/", "none"},
		} {
			move := func(ctx context.Context) error {
				_, _, err := c.at.Move(ctx, c.from, c.to, client.CopyOptions{Recurse: true})
				return err
			}
			if plan, err := client.DryRun(w.Ctx, move); err != nil || plan.Kinds().String() != c.kinds || plan.Unchecked != "" {
				w.Errorf("moving %s to %s: %+v, %v", c.from, c.to, plan, err)
			}
			if c.kinds != "none" && move(w.Ctx) == nil {
				w.Errorf("%s was moved to %s", c.from, c.to)
			}
		}
		_, _, err := office.Copy(w.Ctx, "hq/pay/ann", "config/ann", client.CopyOptions{})
		w.Must(err)
	})
}
