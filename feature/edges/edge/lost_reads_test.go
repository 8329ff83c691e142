package edge_test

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
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// readEveryWay returns a summary of each kind of local read of the prefix a/. The key a/key was written
// at the revisions first and last.
func (h *host) readEveryWay(first, last uint64) map[string]string {
	got, c := map[string]string{}, h.kv()
	read := func(name string, fn func(ctx context.Context, add func(...any) error) error) {
		ctx, cancel := context.WithTimeout(h.w.ctx, time.Second)
		defer cancel()
		var result []byte
		err := fn(ctx, func(v ...any) error { result = fmt.Appendln(result, v...); return nil })
		if err != nil && !errors.Is(err, context.DeadlineExceeded) {
			h.w.Errorf("%s: %v", name, err)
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
			if name == "minimum index" && h.cfg.Role == command.RoleLearner && errors.Is(err, command.ErrDiverged) {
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
		status, body := h.request(http.MethodPut, "/v1/txn?stale", `[{"KV":{"Verb":"get-tree","Key":"a/"}}]`, "", "")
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
	read("follower, as in pull and render", func(ctx context.Context, add func(...any) error) error {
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
	for _, name := range []string{
		"promotion/lost prefix", "promotion/slow copy", "promotion/full disk", "promotion/copying learner",
		"rollback/lost prefix", "rollback/slow copy", "rollback/full disk", "rollback/copying learner",
	} {
		recovery, state, _ := strings.Cut(name, "/")
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				leader := w.startHomeForRecovery("east")
				var h *host
				if strings.HasSuffix(state, "learner") {
					h = w.startLearner("shop")
				} else {
					leader.limit("shop", "a/")
					if h = w.addEdges("shop", 1)[0]; state == "full disk" {
						onDisk(h, "4m")
					}
					w.start(h)
				}
				leader.fill("a/", 100, 1000) // more than one page
				var first, last uint64
				lose := func() {
					if state == "lost prefix" {
						leader.changePolicy("shop", command.SitePolicyChange{Prefixes: &[]string{"a/", "b/"}})
					}
					leader.rewrite("a/key", 60, 10)
					first, last = leader.put("a/key", "first"), leader.put("a/key", "lost")
					time.Sleep(time.Minute)
				}
				if recovery == "rollback" {
					w.rollBack(leader, lose)
				} else {
					east := w.startLearner("east")
					time.Sleep(time.Minute)
					w.cutOff("east")
					lose()
					stop(leader)
					time.Sleep(time.Minute)
					plan, _, err := east.kv().PromoteSite(w.ctx, "east", "", false)
					w.must(err)
					_, _, err = east.kv().PromoteSite(w.ctx, "east", plan.Confirm, false)
					w.must(err)
					time.Sleep(time.Minute)
					leader, w.voters = east, []*host{east}
				}
				for i := range map[string]int{"slow copy": 15, "full disk": 50, "copying learner": 100}[state] {
					leader.put(fmt.Sprint("a/large/", i), w.noise(100<<10))
				}
				want := h.readEveryWay(first, last)
				check := func(when string) {
					h.expect("a/key", "lost")
					for kind, got := range h.readEveryWay(first, last) {
						if got != want[kind] {
							w.Errorf("%s %s: got %s, but while cut off %s", kind, when, got, want[kind])
						}
					}
				}

				if w.heal(); state == "slow copy" {
					w.throttle("shop", 5000)
				} else if state == "copying learner" {
					w.throttle("shop", 50_000)
				}
				time.Sleep(2 * time.Minute)
				if s := h.status(); !strings.Contains(s.Degraded, "a new copy") && leader.reports()[h.name].Problem == "" {
					w.Fatalf("the replica has not learned of the recovery: %+v", s)
				}
				check("after the recovery")
				w.cutOff("shop")
				stop(h)
				launch(h)
				w.awaitValue(settleTime, "a/key", "lost", h)
				check("after a restart")
			})
		})
	}
}
