package edge_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

// Policies, outages and restarts interrupt each other's synchronizations on a slow link. Whatever an
// edge serves meanwhile must be the state at its revision, and in the end it must have all history.
func TestSynchronize_ConvergesAfterRandomIncidents(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	subsets := [][]string{{"a/"}, {"a/", "b/"}, {"a/1", "c/"}, {"a/", "b/", "c/"}, {"b/2", "c/"}}
	for seed := range seed.Series(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				r := rand.New(rand.NewPCG(seed, 0))
				if seed%2 == 1 {
					w.KeepHistory(1 + r.Uint64N(200))
				}
				n1 := w.StartHome(1)
				var writes []client.Change
				write := func() {
					c := client.Change{Record: command.Record{Key: fmt.Sprintf("%c/%d", 'a'+r.IntN(3), r.IntN(40))}}
					if r.IntN(4) == 0 {
						_, meta, err := n1.KV().Delete(w.Ctx, c.Record.Key)
						w.Must(err)
						c.Index = meta.Index
					} else {
						size := 2000
						if r.IntN(40) == 0 {
							size = 80_000 // is skipped under an added prefix, and is otherwise sent in parts
						}
						c.Record.Value = []byte(w.Noise(1 + r.IntN(size)))
						c.Index = n1.Put(c.Record.Key, string(c.Record.Value))
					}
					writes = append(writes, c)
				}
				check := func(h *agenttest.Host, prefix string) {
					records, meta, err := h.KV().List(w.Ctx, prefix, client.Stale())
					if errors.Is(err, command.ErrOutsideSubset) || errors.Is(err, command.ErrNotReady) {
						return
					}
					w.Must(err)
					got, want := map[string]string{}, map[string]string{}
					for _, rec := range records {
						got[rec.Key] = string(rec.Value)
					}
					for _, c := range writes {
						if c.Index <= meta.Applied && strings.HasPrefix(c.Record.Key, prefix) {
							want[c.Record.Key] = string(c.Record.Value)
						}
					}
					maps.DeleteFunc(want, func(_, value string) bool { return value == "" })
					if !maps.Equal(got, want) {
						w.Fatalf("%s has wrong keys under %s at revision %d", h, prefix, meta.Applied)
					}
				}
				for range 150 {
					write()
				}
				held := subsets[r.IntN(len(subsets))]
				n1.Limit("shop", held...)
				shop := w.AddEdges("shop", 2)
				w.Throttle("shop", 20_000)
				agenttest.Launch(shop...)
				for range 150 {
					switch h := shop[r.IntN(2)]; r.IntN(40) {
					case 0, 1, 2:
						held = subsets[r.IntN(len(subsets))]
						n1.Limit("shop", held...)
					case 3:
						w.CutOff("shop")
					case 4, 5, 6:
						w.Heal()
					case 7:
						agenttest.Stop(h)
						agenttest.Launch(h)
					case 8, 9, 10, 11:
						for _, prefix := range h.Status().Edge.Subset {
							check(h, prefix)
						}
					default:
						write()
					}
					time.Sleep(time.Duration(r.IntN(400)) * time.Millisecond)
				}
				w.Heal()
				time.Sleep(5 * time.Second) // the last compaction
				for _, prefix := range held {
					w.AwaitEqual(agenttest.SettleTime, prefix, n1, shop...)
				}
				for _, prefix := range held {
					awaitHistory(w, agenttest.SettleTime, prefix, n1, shop...)
				}
			})
		})
	}
}
