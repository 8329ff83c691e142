package edge_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// followVersion calls see with each value of app/version that the different kinds of followers get at a node.
func (h *host) followVersion(ctx context.Context, running *sync.WaitGroup, see func(who, value string)) {
	for _, wait := range []time.Duration{25 * time.Second, time.Minute} {
		running.Go(func() {
			for index := uint64(0); ctx.Err() == nil; {
				r, meta, err := h.kv().Get(ctx, "app/version", client.Block(index, wait))
				if index = meta.Index; err == nil {
					see(fmt.Sprintf("a query with a wait of %v at %s", wait, h), string(r.Value))
				} else if ctx.Err() == nil {
					h.w.Errorf("%s has stopped serving: %v", h, err)
					return
				}
			}
		})
	}
	running.Go(func() {
		_ = h.kv().Follow(ctx, "app/v", func(l *client.Listing) error {
			see("Follow at "+h.name, string(l.Records[0].Value))
			return nil
		})
	})
	cache, err := h.kv().Cache(ctx, "app/", client.CacheOptions{})
	h.w.must(err)
	running.Go(func() {
		defer cache.Close()
		for ; ctx.Err() == nil; time.Sleep(time.Millisecond) {
			r, _ := cache.View().Get("app/version")
			see("a cache at "+h.name, string(r.Value))
		}
	})
}

func TestBlockingQueries_SkipAVersionThatWasRolledBackWhileTheSiteWasAway(t *testing.T) {
	long.Skip(t)
	// The links survive the shorter outage, and then deliver the bad version from their buffers.
	for _, away := range []time.Duration{6 * time.Second, 40 * time.Second} {
		t.Run(away.String(), func(t *testing.T) {
			simulate(t, func(w *world) {
				n1 := w.startHome(1)
				n1.put("app/version", "old")
				learner := w.add("east-1", "east", command.RoleLearner)
				w.start(learner)
				remote := append(w.startSite("shop", 2), learner, w.startEdge("depot", learner))
				var running sync.WaitGroup
				defer running.Wait()
				ctx, cancel := context.WithCancel(w.ctx)
				defer cancel()
				var last sync.Map
				for _, h := range remote {
					h.followVersion(ctx, &running, func(who, value string) {
						if before, _ := last.Swap(who, value); value == "bad" && before != value {
							w.Errorf("%s got the bad version", who)
						}
					})
				}
				allSee := func(want string) func() bool {
					return func() bool {
						n := 0
						for _, value := range last.Range {
							if value == want {
								n++
							}
						}
						return n == 4*len(remote)
					}
				}
				w.within(time.Second, "all have the old version", allSee("old"))
				w.cut(remote, w.voters)
				n1.put("app/version", "bad")
				n1.fill("app/data/", 2500, 2000) // more than one list of changes
				n1.put("app/version", "restored")
				time.Sleep(away)
				w.throttle("east", 16<<20)
				w.heal()
				w.within(settleTime, "all have the restored version", allSee("restored"))
			})
		})
	}
}

func TestBlockingQueries_GetAValueSoonAfterTheirNodeServesIt(t *testing.T) {
	for _, link := range []string{"trickles", "fails again"} {
		t.Run(link, func(t *testing.T) {
			simulate(t, func(w *world) {
				n1 := w.startHome(1)
				n1.put("app/version", "old")
				h := w.startEdge("shop")
				var running sync.WaitGroup
				defer running.Wait()
				ctx, cancel := context.WithCancel(w.ctx)
				defer cancel()
				var last sync.Map
				h.followVersion(ctx, &running, func(who, value string) { last.Store(who, value) })
				w.cutOff("shop")
				n1.put("app/version", "new")
				n1.fill("data/", 1000, 2000)
				w.throttle("shop", 16<<10)
				time.AfterFunc(6*time.Second, w.heal)
				w.awaitValue(settleTime, "app/version", "new", h)
				if link == "fails again" {
					w.cutOff("shop")
				}
				time.Sleep(2 * time.Second)
				for who, value := range last.Range {
					if value != "new" {
						w.Errorf("%s has %q", who, value)
					}
				}
			})
		})
	}
}

func TestBlockingQueries_AreNotDelayedAtAnIdleSite(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		index := n1.put("key", "")
		chain := w.startChain("shop", 3)
		for idle := time.Second; idle < 6*time.Second; idle += 300 * time.Millisecond {
			began := time.Now()
			time.AfterFunc(idle, func() { n1.put("key", idle.String()) })
			_, meta, err := chain[2].kv().Get(w.ctx, "key", client.Block(index, time.Minute))
			w.must(err)
			if index = meta.Index; time.Since(began)-idle > 3*wanLatency {
				w.Errorf("after %v without a write, one took %v", idle, time.Since(began)-idle)
			}
		}
	})
}
