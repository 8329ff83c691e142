package edge_test

import (
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// flap lets the link of an edge carry the given number of bytes, and then breaks it.
func flap(w *agenttest.World, e *agenttest.Host, bytes int64, done func() bool) {
	w.Helper()
	before := agenttest.WANBytes(e)
	w.Heal()
	w.Within(agenttest.SettleTime, "the link carries data", func() bool { return done() || agenttest.WANBytes(e) > before+bytes })
	w.CutOff(e.Site)
	w.Within(agenttest.SettleTime, "the link is lost", func() bool { return e.Upstream() == "" })
}

func TestEdge_ResumesALargeTransferOnANewLink(t *testing.T) {
	long.Skip(t)
	const size = 450_000
	largeValue := func(n1 *agenttest.Host) { n1.Put("menu/image", n1.World.Noise(size)) }
	for name, c := range map[string]struct {
		held  []string
		write func(n1 *agenttest.Host)
	}{
		"a value of an added prefix": {[]string{"config/"}, largeValue},
		"a value of a held prefix":   {[]string{"config/", "menu/"}, largeValue},
		"a transaction":              {[]string{"config/", "menu/"}, func(n1 *agenttest.Host) { n1.Fill("menu/", 60, size/80) }},
	} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHome(1)
				n1.Limit("shop", c.held...)
				e := w.StartEdge("shop")
				w.Throttle("shop", 20_000)
				c.write(n1)
				n1.Limit("shop", "config/", "menu/")
				want := n1.Dump("menu/")
				arrived := func() bool { return e.Dump("menu/", client.Stale()) == want }
				for links := 0; !arrived(); links++ {
					if links == 8 {
						w.Fatal("the data never arrives")
					}
					flap(w, e, size/4, arrived)
				}
			})
		})
	}
}

func TestEdge_DropsThePartsOfAValueThatWasReplaced(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Limit("shop", "config/")
		n1.Put("menu/image", w.Noise(300_000))
		e := w.StartEdge("shop")
		w.Throttle("shop", 20_000)
		n1.Limit("shop", "config/", "menu/")
		flap(w, e, 150_000, func() bool { return false })
		image := w.Noise(300_000)
		n1.Put("menu/image", image)
		w.Heal()
		w.AwaitValue(agenttest.SettleTime, "menu/image", image, e)
	})
}

func TestEdge_GetsRevocationsWhileALargeValueArrives(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeWithACLs()
		n1.Put("config/price", "old")
		token := n1.CreateToken("till", "shop")
		e := w.StartEdge("shop")
		works := func() bool { _, _, err := e.As(token.SecretID).Get(w.Ctx, "config/price"); return err == nil }
		w.Within(agenttest.SettleTime, "the token works", works)
		w.Throttle("shop", 20_000)
		before, image := agenttest.WANBytes(e), w.Noise(500_000)
		n1.Put("config/image", image)
		w.Within(agenttest.SettleTime, "the value is on its way", func() bool { return agenttest.WANBytes(e) > before+100_000 })
		_, err := n1.KV().DeleteToken(w.Ctx, token.AccessorID)
		w.Must(err)
		w.Within(4*time.Second, "the token is rejected", func() bool { return !works() })
		w.AwaitValue(agenttest.SettleTime, "config/image", image, e)
	})
}

func TestSite_ResumesATransferAtTheEdgeThatBeganIt(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	const size = 500_000
	for name, held := range map[string][]string{"an added prefix": {"config/"}, "a held value": {"config/", "menu/"}} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHome(1)
				n1.Limit("shop", held...)
				shop := w.StartSite("shop", 4)
				w.Throttle("shop", 10_000)
				before, image := agenttest.WANBytes(shop...), w.Noise(size)
				n1.Put("menu/image", image)
				n1.Limit("shop", "config/", "menu/")
				arrived := func() bool { return shop[0].Get("menu/image", client.Stale()) == image }
				for !arrived() {
					used := agenttest.WANBytes(shop...)
					if used-before > 2*size {
						w.Fatalf("%d bytes have crossed the WAN for a value of %d bytes", used-before, size)
					}
					w.Heal()
					w.Within(agenttest.SettleTime, "the link carries data", func() bool { return arrived() || agenttest.WANBytes(shop...) > used+size/4 })
					w.CutOff("shop")
					time.Sleep(time.Minute) // all edges are dialing by then
				}
			})
		})
	}
}

func TestSite_TakesAnAddedPrefixFromTheEdgeThatHasIt(t *testing.T) {
	long.Skip(t)
	for name, cutOff := range map[string]bool{"with a link": false, "while cut off": true} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				const size = 400_000
				n1 := w.StartHome(1)
				n1.Limit("shop", "config/")
				image := w.Noise(size)
				n1.Put("menu/image", image)
				shop := w.StartSite("shop", 3)
				complete, others := shop[0], shop[1:]
				agenttest.Stop(others...)
				n1.Limit("shop", "config/", "menu/")
				w.AwaitValue(agenttest.SettleTime, "menu/image", image, complete)
				agenttest.Stop(complete)
				w.Throttle("shop", 10_000)
				before := agenttest.WANBytes(shop...)
				agenttest.Launch(others...)
				w.Within(agenttest.SettleTime, "the others fetch the prefix", func() bool { return agenttest.WANBytes(shop...) > before+50_000 })
				if cutOff {
					w.CutOff("shop")
				}
				agenttest.Launch(complete)
				w.AwaitValue(20*time.Second, "menu/image", image, shop...)
			})
		})
	}
}
