package recovery_test

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// readEveryWay returns a summary of each kind of local read of the prefix a/. The key a/key was written
// at the revisions first and last.
func readEveryWay(h *agenttest.Host, first, last uint64) map[string]string {
	got, c := map[string]string{}, h.KV()
	read := func(name string, fn func(ctx context.Context, add func(...any) error) error) {
		ctx, cancel := context.WithTimeout(h.World.Ctx, time.Second)
		defer cancel()
		var result []byte
		err := fn(ctx, func(v ...any) error { result = fmt.Appendln(result, v...); return nil })
		if err != nil && !errors.Is(err, context.DeadlineExceeded) {
			h.World.Errorf("%s: %v", name, err)
		}
		got[name] = fmt.Sprintf("%d bytes with checksum %x, waited: %v", len(result), crc32.ChecksumIEEE(result), ctx.Err() != nil)
	}
	for name, opts := range map[string][]client.ReadOption{
		"listing":        nil,
		"past listing":   {client.AtRevision(first, 0)},
		"minimum index":  {client.MinIndex(last, 0)},
		"blocking query": {client.Block(last, time.Minute)},
	} {
		read(name, func(ctx context.Context, add func(...any) error) error {
			records, _, err := c.List(ctx, "a/", opts...)
			if name == "minimum index" && h.Config.Role == command.RoleLearner && errors.Is(err, command.ErrDiverged) {
				// A learner that reaches the leader rejects min_index on purpose: the revision may have been reused.
				records, _, err = c.List(ctx, "a/")
			}
			return errors.Join(err, add(records))
		})
	}
	for name, start := range map[string]client.Start{"watch": {}, "watch with listing": {Init: true}, "watch from": {From: first}, "resumed watch": {After: fmt.Sprint(first, ".0")}} {
		read(name, func(ctx context.Context, add func(...any) error) error {
			return c.Watch(ctx, "a/", start, func(e client.Event) error { return add(e.Record) })
		})
	}
	read("export", func(ctx context.Context, add func(...any) error) error {
		_, err := c.Export(ctx, "a/", func(p client.Pair) error { return add(p.Key, p.Value) })
		return err
	})
	read("transaction", func(_ context.Context, add func(...any) error) error {
		status, body := h.Request(http.MethodPut, "/v1/txn?stale", `[{"KV":{"Verb":"get-tree","Key":"a/"}}]`, "", "")
		if status != http.StatusOK {
			return errors.New(body)
		}
		return add(strings.Count(body, `"Key"`))
	})
	read("history", func(ctx context.Context, add func(...any) error) error {
		changes, _, err := c.History(ctx, "a/key", client.Span{})
		return errors.Join(err, add(len(changes)))
	})
	read("changes", func(ctx context.Context, add func(...any) error) error {
		_, _, err := c.Changes(ctx, "a/", client.Span{From: first}, func(c client.Change) error { return add(c.Record) })
		return err
	})
	read("watcher, as in pull and render", func(ctx context.Context, add func(...any) error) error {
		return c.Follow(ctx, "a/", func(l *client.Listing) error { return add(l.Records) })
	})
	read("cache", func(ctx context.Context, add func(...any) error) error {
		cache, err := c.Cache(ctx, "a/", client.CacheOptions{})
		if err != nil {
			return err
		}
		defer cache.Close()
		return add(cache.View().Get("a/key"))
	})
	return got
}

func TestRecovery_LeavesEveryReadOfAnOldReplicaWorking(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	for _, name := range []string{
		"promotion/lost prefix", "promotion/slow copy", "promotion/full disk", "promotion/copying learner",
		"rollback/lost prefix", "rollback/slow copy", "rollback/full disk", "rollback/copying learner",
	} {
		recovery, state, _ := strings.Cut(name, "/")
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				leader := w.StartHomeForRecovery("east")
				var h *agenttest.Host
				if strings.HasSuffix(state, "learner") {
					h = w.StartLearner("shop")
				} else {
					leader.Limit("shop", "a/")
					h = w.AddEdges("shop", 1)[0]
					if state == "full disk" {
						agenttest.OnDisk(h, "4m")
					}
					w.Start(h)
				}
				leader.Fill("a/", 100, 1000) // more than one page
				var first, last uint64
				lose := func() {
					if state == "lost prefix" {
						changePolicy(leader, "shop", command.SitePolicyChange{Prefixes: &[]string{"a/", "b/"}})
					}
					leader.Rewrite("a/key", 60, 10)
					first, last = leader.Put("a/key", "first"), leader.Put("a/key", "lost")
					time.Sleep(time.Minute)
				}
				if recovery == "rollback" {
					revertDisks(w, leader, lose)
				} else {
					east := w.StartLearner("east")
					time.Sleep(time.Minute)
					w.CutOff("east")
					lose()
					agenttest.Stop(leader)
					time.Sleep(time.Minute)
					plan, _, err := east.KV().PromoteSite(w.Ctx, "east", "", false)
					w.Must(err)
					_, _, err = east.KV().PromoteSite(w.Ctx, "east", plan.Confirm, false)
					w.Must(err)
					time.Sleep(time.Minute)
					leader, w.Voters = east, []*agenttest.Host{east}
				}
				for i := range map[string]int{"slow copy": 15, "full disk": 50, "copying learner": 100}[state] {
					leader.Put(fmt.Sprint("a/large/", i), w.Noise(100<<10))
				}
				want := readEveryWay(h, first, last)
				check := func(when string) {
					h.Expect("a/key", "lost")
					for kind, got := range readEveryWay(h, first, last) {
						if got != want[kind] {
							w.Errorf("%s %s: got %s, but while cut off %s", kind, when, got, want[kind])
						}
					}
				}

				w.Heal()
				if state == "slow copy" {
					w.Throttle("shop", 5000)
				} else if state == "copying learner" {
					w.Throttle("shop", 50_000)
				}
				time.Sleep(2 * time.Minute)
				if s := h.Status(); !strings.Contains(s.Degraded, "a new copy") && leader.Reports()[h.Name].Problem == "" {
					w.Fatalf("the replica has not learned of the recovery: %+v", s)
				}
				check("after the recovery")
				w.CutOff("shop")
				agenttest.Stop(h)
				agenttest.Launch(h)
				w.AwaitValue(agenttest.SettleTime, "a/key", "lost", h)
				check("after a restart")
			})
		})
	}
}
