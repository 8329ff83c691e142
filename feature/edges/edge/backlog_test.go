package edge_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// followVersion calls see with each value of app/version that the different kinds of watchers get at a node.
func followVersion(h *agenttest.Host, ctx context.Context, running *sync.WaitGroup, see func(who, value string)) {
	for _, wait := range []time.Duration{25 * time.Second, time.Minute} {
		running.Go(func() {
			for index := uint64(0); ctx.Err() == nil; {
				r, meta, err := h.KV().Get(ctx, "app/version", client.Block(index, wait))
				index = meta.Index
				if err == nil {
					see(fmt.Sprintf("a query with a wait of %v at %s", wait, h), string(r.Value))
				} else if ctx.Err() == nil {
					h.World.Errorf("%s has stopped serving: %v", h, err)
					return
				}
			}
		})
	}
	running.Go(func() {
		_ = h.KV().Follow(ctx, "app/v", func(l *client.Listing) error {
			see("Follow at "+h.Name, string(l.Records[0].Value))
			return nil
		})
	})
	cache, err := h.KV().Cache(ctx, "app/", client.CacheOptions{})
	h.World.Must(err)
	running.Go(func() {
		defer cache.Close()
		for ; ctx.Err() == nil; time.Sleep(time.Millisecond) {
			r, _ := cache.View().Get("app/version")
			see("a cache at "+h.Name, string(r.Value))
		}
	})
}

func TestBlockingQueries_SkipAVersionThatWasRolledBackWhileTheSiteWasAway(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	// The links survive the shorter outage, and then deliver the bad version from their buffers.
	for _, away := range []time.Duration{6 * time.Second, 40 * time.Second} {
		t.Run(away.String(), func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHome(1)
				n1.Put("app/version", "old")
				learner := w.Add("east-1", "east", command.RoleLearner)
				w.Start(learner)
				remote := append(w.StartSite("shop", 2), learner, w.StartEdge("depot", learner))
				var running sync.WaitGroup
				defer running.Wait()
				ctx, cancel := context.WithCancel(w.Ctx)
				defer cancel()
				var last sync.Map
				for _, h := range remote {
					followVersion(h, ctx, &running, func(who, value string) {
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
				w.Within(time.Second, "all have the old version", allSee("old"))
				w.Cut(remote, w.Voters)
				n1.Put("app/version", "bad")
				n1.Fill("app/data/", 2500, 2000) // more than one list of changes
				n1.Put("app/version", "restored")
				time.Sleep(away)
				w.Throttle("east", 16<<20)
				w.Heal()
				w.Within(agenttest.SettleTime, "all have the restored version", allSee("restored"))
			})
		})
	}
}

func TestBlockingQueries_GetAValueSoonAfterTheirNodeServesIt(t *testing.T) {
	long.Skip(t)
	for _, link := range []string{"trickles", "fails again"} {
		t.Run(link, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHome(1)
				n1.Put("app/version", "old")
				h := w.StartEdge("shop")
				var running sync.WaitGroup
				defer running.Wait()
				ctx, cancel := context.WithCancel(w.Ctx)
				defer cancel()
				var last sync.Map
				followVersion(h, ctx, &running, func(who, value string) { last.Store(who, value) })
				w.CutOff("shop")
				n1.Put("app/version", "new")
				n1.Fill("data/", 1000, 2000)
				w.Throttle("shop", 16<<10)
				time.AfterFunc(6*time.Second, w.Heal)
				w.AwaitValue(agenttest.SettleTime, "app/version", "new", h)
				if link == "fails again" {
					w.CutOff("shop")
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
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		index := n1.Put("key", "")
		chain := w.StartChain("shop", 3)
		for idle := time.Second; idle < 6*time.Second; idle += 300 * time.Millisecond {
			began := time.Now()
			time.AfterFunc(idle, func() { n1.Put("key", idle.String()) })
			_, meta, err := chain[2].KV().Get(w.Ctx, "key", client.Block(index, time.Minute))
			w.Must(err)
			index = meta.Index
			if time.Since(began)-idle > 3*agenttest.WANLatency {
				w.Errorf("after %v without a write, one took %v", idle, time.Since(began)-idle)
			}
		}
	})
}
