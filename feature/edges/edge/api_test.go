package edge_test

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

func TestMaxStale_EndsOpenRequestsOnlyWhenTheNodeIsCutOff(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		hosts := append(w.StartChain("shop", 2), w.StartLearner("east"))
		index := n1.Put("app/a", "1")
		w.AwaitValue(time.Minute, "app/a", "1", hosts...)
		var cut time.Time
		var requests sync.WaitGroup
		for _, h := range hosts {
			for _, path := range []string{"changes/app/?stream&", "changes/app/?from=%d&wait=9m&", "kv/app/a?index=%d&", "kv/app/?recurse&index=%d&", "bulk/app/?index=%d&"} {
				requests.Go(func() {
					target := "/v1/" + strings.Replace(path, "%d", fmt.Sprint(index+uint64(strings.Count(path, "from"))), 1) + "max_stale=2s"
					status, body := h.Request("GET", target, "", "Accept", "application/json")
					ended := status == 503 || strings.Contains(body, "event: error\ndata: ")
					if took := time.Since(cut); !ended || !strings.Contains(body, `"too_stale"`) || took > 3*time.Second {
						w.Errorf("%s at %s: status %d, %v after the cut: %s", target, h, status, took, body)
					}
				})
			}
		}
		time.Sleep(time.Minute) // virtual
		cut = time.Now()
		w.CutOff("shop")
		w.CutOff("east")
		requests.Wait()
	})
}

func TestListing_OfARangeAgreesWithTheWholeListing(t *testing.T) {
	random := seed.Rand(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeWithACLs()
		name := func() string { return fmt.Sprintf("app/%c/%d", 'a'+random.IntN(4), random.IntN(60)) }
		policy, _, err := n1.KV().PutPolicy(w.Ctx, client.Policy{Name: "some", Rules: `key_prefix "app/" { policy = "read" }
			key_prefix "app/b/" { policy = "deny" }  key_prefix "app/b/2" { policy = "read" }  key "app/c/30" { policy = "deny" }`})
		w.Must(err)
		token, _, err := n1.KV().PutToken(w.Ctx, client.Token{Policies: []client.Link{{ID: policy.ID}}})
		w.Must(err)
		shop := w.StartEdge("shop")
		var past uint64
		for i := range 300 {
			written := n1.Put(name(), fmt.Sprint(i))
			if i == 200 {
				past = written
			}
			_, _, err := n1.KV().Delete(w.Ctx, name())
			w.Must(err)
		}
		shop.Get("app/a/1", client.Consistent())

		for range 200 {
			c := []*agenttest.Host{n1, shop}[random.IntN(2)].As([]string{w.Token, token.SecretID}[random.IntN(2)])
			after, before := []string{"", name()}[random.IntN(2)], []string{"", name()}[random.IntN(2)]
			separator, reverse, limit := "", random.IntN(2) == 0, 1+random.IntN(30)
			if random.IntN(4) == 0 {
				after, before, separator, limit = []string{"", "app/a/"}[random.IntN(2)], []string{"", "app/d/"}[random.IntN(2)], "/", 1
			}
			opts := [][]client.ReadOption{nil, {client.AtRevision(past, 0)}}[random.IntN(2)]
			want, _, err := c.Keys(w.Ctx, "app/", separator, opts...)
			w.Must(err)
			want = slices.DeleteFunc(want, func(key string) bool { return key <= after || key >= cmp.Or(before, "z") })
			if reverse {
				slices.Reverse(want)
				opts = append(opts, client.Reverse())
			}
			kind := random.IntN(3)
			var got []string
			for from, to, more := after, before, true; more; {
				page, meta, err := list(w, c, kind, separator, append(slices.Clip(opts), client.After(from), client.Before(to), client.Limit(limit)))
				w.Must(err)
				if got, more = append(got, page...), meta.More; more && reverse {
					to = got[len(got)-1]
				} else if more {
					from = got[len(got)-1]
				}
			}
			if !slices.Equal(got, want) {
				w.Fatalf("kind %d between %q and %q, reverse %v, limit %d:\n got %q\nwant %q", kind, after, before, reverse, limit, got, want)
			}
		}
	})
}

// list returns the names from a search, a listing of records or a listing of names.
func list(w *agenttest.World, c *client.Client, kind int, separator string, opts []client.ReadOption) (names []string, _ client.Meta, _ error) {
	switch {
	case kind == 0:
		return c.Search(w.Ctx, "app/", client.Search{Text: ".", Match: "regexp", Separator: separator}, opts...)
	case kind == 1 && separator == "":
		records, meta, err := c.List(w.Ctx, "app/", opts...)
		for _, r := range records {
			names = append(names, r.Key)
		}
		return names, meta, err
	}
	return c.Keys(w.Ctx, "app/", separator, opts...)
}

func TestCompact_DropsHistoryAtEveryNodeUnlessASiteNeedsIt(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(3)
		shop, east := w.StartChain("shop", 2), w.StartLearner("east")
		n1.Limit("shop", "app/")
		paste := func() uint64 {
			pasted := n1.Put("app/db", "hunter2", client.Await("all", time.Minute))
			n1.Put("app/db", "see the vault")
			n1.Put("other", fmt.Sprint(pasted))
			return pasted
		}
		expectGone := func(pasted uint64, hosts ...*agenttest.Host) {
			for _, h := range hosts {
				h.Expect("app/db", "see the vault")
				_, _, err := h.KV().Get(w.Ctx, "app/db", client.AtRevision(pasted, 0))
				if _, history := h.Request("GET", "/v1/history/app/db", "", "", ""); !errors.Is(err, client.ErrCompacted) || strings.Contains(history, "aHVudGVyMg") {
					w.Errorf("%s still has the password: %v, %s", h, err, history)
				}
			}
		}

		pasted, watch := paste(), shop[1].Watch("app/")
		if done, _, err := east.KV().Compact(w.Ctx, 0); err != nil || done.Oldest != pasted+2 || len(done.PendingSites) > 0 {
			w.Fatalf("a healthy cluster: %+v, %v", done, err)
		}
		expectGone(pasted, slices.Concat(w.At("home"), shop, []*agenttest.Host{east})...)
		if _, err := watch.Result(); err != nil {
			w.Errorf("a watch that was caught up has ended: %v", err)
		}

		pasted = n1.Put("app/db", "hunter2", client.Await("all", time.Minute))
		w.CutOff("shop")
		n1.Put("app/db", "see the vault")
		_, _, err := n1.KV().Compact(w.Ctx, 0)
		if e, ok := errors.AsType[*client.Error](err); !ok || e.Plan == nil || !strings.HasSuffix(fmt.Sprint(e.Plan.Effects), "(shop)]") {
			w.Fatalf("a site is cut off: %v", err)
		}
		n1.Expect("app/db", "hunter2", client.AtRevision(pasted, 0))
		if done, _, err := n1.KV().Compact(client.AllowEffects(w.Ctx, client.EffectResync), 0); err != nil || !slices.Equal(done.PendingSites, []string{"shop"}) {
			w.Fatalf("with the effect accepted: %+v, %v", done, err)
		}
		w.Heal()
		w.AwaitValue(time.Minute, "app/db", "see the vault", shop...)
		expectGone(pasted, shop...)
	})
}

func TestWatch_WithProgressEndsEachRevision(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		c, first := w.StartEdge("shop").KV(), n1.Put("app/a", "1")
		var watches sync.WaitGroup
		for range 3 { // they come to share a stream
			watches.Go(func() {
				got, done := "", errors.New("done")
				err := c.Watch(w.Ctx, "app/", client.Start{From: first}, func(e client.Event) error {
					got += fmt.Sprint(e.Op, e.Index-first, " ")
					if e.Op == client.OpSync && e.Index == first+3 {
						return done
					}
					return nil
				}, client.Progress())
				if want := "put0 sync0 put1 put1 sync1 put2 put2 sync2 put3 put3 sync3 "; err != done || got != want {
					w.Errorf("got %q, %v, want %q", got, err, want)
				}
			})
		}
		for range 3 {
			time.Sleep(2 * time.Second) // virtual
			n1.Fill("app/", 2, 10)
		}
		watches.Wait()
	})
}
