package edge_test

import (
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// flap lets the link of an edge carry the given number of bytes, and then breaks it.
func (w *world) flap(e *host, bytes int64, done func() bool) {
	w.Helper()
	before := wanBytes(e)
	w.heal()
	w.within(settleTime, "the link carries data", func() bool { return done() || wanBytes(e) > before+bytes })
	w.cutOff(e.Site)
	w.within(settleTime, "the link is lost", func() bool { return e.upstream() == "" })
}

func TestEdge_ResumesALargeTransferOnANewLink(t *testing.T) {
	long.Skip(t)
	const size = 450_000
	largeValue := func(n1 *host) { n1.put("menu/image", n1.w.noise(size)) }
	for name, c := range map[string]struct {
		held  []string
		write func(n1 *host)
	}{
		"a value of an added prefix": {[]string{"config/"}, largeValue},
		"a value of a held prefix":   {[]string{"config/", "menu/"}, largeValue},
		"a transaction":              {[]string{"config/", "menu/"}, func(n1 *host) { n1.fill("menu/", 60, size/80) }},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				n1 := w.startHome(1)
				n1.limit("shop", c.held...)
				e := w.startEdge("shop")
				w.throttle("shop", 20_000)
				c.write(n1)
				n1.limit("shop", "config/", "menu/")
				want := n1.dump("menu/")
				arrived := func() bool { return e.dump("menu/", client.Stale()) == want }
				for links := 0; !arrived(); links++ {
					if links == 8 {
						w.Fatal("the data never arrives")
					}
					w.flap(e, size/4, arrived)
				}
			})
		})
	}
}

func TestEdge_DropsThePartsOfAValueThatWasReplaced(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		n1.limit("shop", "config/")
		n1.put("menu/image", w.noise(300_000))
		e := w.startEdge("shop")
		w.throttle("shop", 20_000)
		n1.limit("shop", "config/", "menu/")
		w.flap(e, 150_000, func() bool { return false })
		image := w.noise(300_000)
		n1.put("menu/image", image)
		w.heal()
		w.awaitValue(settleTime, "menu/image", image, e)
	})
}

func TestEdge_GetsRevocationsWhileALargeValueArrives(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHomeWithACLs()
		n1.put("config/price", "old")
		token := n1.createToken("till", "shop")
		e := w.startEdge("shop")
		works := func() bool { _, _, err := e.as(token.SecretID).Get(w.ctx, "config/price"); return err == nil }
		w.within(settleTime, "the token works", works)
		w.throttle("shop", 20_000)
		before, image := wanBytes(e), w.noise(500_000)
		n1.put("config/image", image)
		w.within(settleTime, "the value is on its way", func() bool { return wanBytes(e) > before+100_000 })
		_, err := n1.kv().DeleteToken(w.ctx, token.AccessorID)
		w.must(err)
		w.within(4*time.Second, "the token is rejected", func() bool { return !works() })
		w.awaitValue(settleTime, "config/image", image, e)
	})
}

func TestSite_ResumesATransferAtTheEdgeThatBeganIt(t *testing.T) {
	long.Skip(t)
	const size = 500_000
	for name, held := range map[string][]string{"an added prefix": {"config/"}, "a held value": {"config/", "menu/"}} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				n1 := w.startHome(1)
				n1.limit("shop", held...)
				shop := w.startSite("shop", 4)
				w.throttle("shop", 10_000)
				before, image := wanBytes(shop...), w.noise(size)
				n1.put("menu/image", image)
				n1.limit("shop", "config/", "menu/")
				arrived := func() bool { return shop[0].get("menu/image", client.Stale()) == image }
				for !arrived() {
					used := wanBytes(shop...)
					if used-before > 2*size {
						w.Fatalf("%d bytes have crossed the WAN for a value of %d bytes", used-before, size)
					}
					w.heal()
					w.within(settleTime, "the link carries data", func() bool { return arrived() || wanBytes(shop...) > used+size/4 })
					w.cutOff("shop")
					time.Sleep(time.Minute) // all edges are dialing by then
				}
			})
		})
	}
}

func TestSite_TakesAnAddedPrefixFromTheEdgeThatHasIt(t *testing.T) {
	for name, cutOff := range map[string]bool{"with a link": false, "while cut off": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				const size = 400_000
				n1 := w.startHome(1)
				n1.limit("shop", "config/")
				image := w.noise(size)
				n1.put("menu/image", image)
				shop := w.startSite("shop", 3)
				complete, others := shop[0], shop[1:]
				stop(others...)
				n1.limit("shop", "config/", "menu/")
				w.awaitValue(settleTime, "menu/image", image, complete)
				stop(complete)
				w.throttle("shop", 10_000)
				before := wanBytes(shop...)
				launch(others...)
				w.within(settleTime, "the others fetch the prefix", func() bool { return wanBytes(shop...) > before+50_000 })
				if cutOff {
					w.cutOff("shop")
				}
				launch(complete)
				w.awaitValue(20*time.Second, "menu/image", image, shop...)
			})
		})
	}
}
