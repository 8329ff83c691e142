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
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

// Policies, outages and restarts interrupt each other's synchronizations on a slow link. Whatever an
// edge serves meanwhile must be the state at its revision, and in the end it must have all history.
func TestSynchronize_ConvergesAfterRandomIncidents(t *testing.T) {
	long.Skip(t)
	subsets := [][]string{{"a/"}, {"a/", "b/"}, {"a/1", "c/"}, {"a/", "b/", "c/"}, {"b/2", "c/"}}
	for seed := range seed.Series(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			simulate(t, func(w *world) {
				r := rand.New(rand.NewPCG(seed, 0))
				if seed%2 == 1 {
					w.keepHistory(1 + r.Uint64N(200))
				}
				n1 := w.startHome(1)
				var writes []client.Change
				write := func() {
					c := client.Change{Record: command.Record{Key: fmt.Sprintf("%c/%d", 'a'+r.IntN(3), r.IntN(40))}}
					if r.IntN(4) == 0 {
						_, meta, err := n1.kv().Delete(w.ctx, c.Record.Key)
						w.must(err)
						c.Index = meta.Index
					} else {
						size := 2000
						if r.IntN(40) == 0 {
							size = 80_000 // is skipped under an added prefix, and is otherwise sent in parts
						}
						c.Record.Value = []byte(w.noise(1 + r.IntN(size)))
						c.Index = n1.put(c.Record.Key, string(c.Record.Value))
					}
					writes = append(writes, c)
				}
				check := func(h *host, prefix string) {
					records, meta, err := h.kv().List(w.ctx, prefix, client.Stale())
					if errors.Is(err, command.ErrOutsideSubset) || errors.Is(err, command.ErrNotReady) {
						return
					}
					w.must(err)
					got, want := map[string]string{}, map[string]string{}
					for _, rec := range records {
						got[rec.Key] = string(rec.Value)
					}
					for _, c := range writes {
						if c.Index <= meta.Applied && strings.HasPrefix(c.Record.Key, prefix) {
							want[c.Record.Key] = string(c.Record.Value)
						}
					}
					if maps.DeleteFunc(want, func(_, value string) bool { return value == "" }); !maps.Equal(got, want) {
						w.Fatalf("%s has wrong keys under %s at revision %d", h, prefix, meta.Applied)
					}
				}
				for range 150 {
					write()
				}
				held := subsets[r.IntN(len(subsets))]
				n1.limit("shop", held...)
				shop := w.addEdges("shop", 2)
				w.throttle("shop", 20_000)
				launch(shop...)
				for range 150 {
					switch h := shop[r.IntN(2)]; r.IntN(40) {
					case 0, 1, 2:
						held = subsets[r.IntN(len(subsets))]
						n1.limit("shop", held...)
					case 3:
						w.cutOff("shop")
					case 4, 5, 6:
						w.heal()
					case 7:
						stop(h)
						launch(h)
					case 8, 9, 10, 11:
						for _, prefix := range h.status().Edge.Subset {
							check(h, prefix)
						}
					default:
						write()
					}
					time.Sleep(time.Duration(r.IntN(400)) * time.Millisecond)
				}
				w.heal()
				time.Sleep(5 * time.Second) // the last compaction
				for _, prefix := range held {
					w.awaitEqual(settleTime, prefix, n1, shop...)
				}
				for _, prefix := range held {
					w.awaitHistory(settleTime, prefix, n1, shop...)
				}
			})
		})
	}
}
