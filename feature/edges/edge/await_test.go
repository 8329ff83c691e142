package edge_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
)

func TestAwait_NamesTheSitesThatHoldNoneOfTheKeys(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Limit("shop-*", "config/", "shops/{site}/")
		w.StartEdge("shop-1")
		w.StartEdge("shop-2")
		for key, want := range map[string]string{"config/a": "", "confg/a": "shop-1,shop-2", "shops/shop-1/a": "shop-2"} {
			_, body := n1.Request(http.MethodPut, "/v1/bulk/?await=site:shop-*", `{"key":"`+key+`","value":""}`, "", "")
			_, rest, _ := strings.Cut(body, `"ExcludedSites":"`)
			if got, _, _ := strings.Cut(rest, `"`); got != want {
				w.Errorf("an import of %s: %s", key, body)
			}
			if _, meta, err := n1.KV().Put(w.Ctx, key, nil, client.Await("", 0)); err != nil || meta.ExcludedSites != want {
				w.Errorf("a put of %s excludes %q: %v", key, meta.ExcludedSites, err)
			}
			if _, meta, err := n1.KV().Put(w.Ctx, key, nil, client.Await("shop-*", 0)); err != nil || meta.Undelivered != (key == "confg/a") {
				w.Errorf("a put of %s is undelivered: %v, %v", key, meta.Undelivered, err)
			}
		}
	})
}

func TestAwait_NamesTheKeysThatNoAwaitedSiteHolds(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Limit("shop-*", "config/", "shops/{site}/")
		w.StartEdge("shop-1")
		e := w.StartEdge("shop-2")
		ops := []client.TxnOp{{Verb: command.VerbSet, Key: "config/a"}, {Verb: command.VerbSet, Key: "shops/shop-2/a,b"}}
		for sites, want := range map[string]string{"shop-1": "shops/shop-2/a%2Cb", "shop-*": "", "": ""} {
			if _, meta, err := n1.KV().Txn(w.Ctx, ops, client.Await(sites, 0)); err != nil || meta.ExcludedKeys != want || meta.UncheckedSites != "" {
				w.Errorf("waiting for %q: %+v, %v", sites, meta, err)
			}
		}
		for sites, want := range map[string]string{"shop-1": "shop-1", "shop-*": "shop-1", "shop-2": ""} {
			if _, meta, err := e.KV().Txn(w.Ctx, ops, client.Await(sites, 0)); err != nil || meta.UncheckedSites != want || meta.ExcludedKeys != "" {
				w.Errorf("waiting for %q at an edge: %+v, %v", sites, meta, err)
			}
		}
	})
}

func TestAwait_NamesTheLabeledSitesWithoutNodes(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		w.StartEdge("shop-1")
		for _, site := range []string{"shop-1", "shop-9"} {
			_, _, err := n1.KV().LabelSite(w.Ctx, site, command.LabelChange{Set: command.Labels{"ring": "x"}})
			w.Must(err)
		}
		for sites, want := range map[string]string{"ring=x": "shop-9", "shop-1": ""} {
			if _, meta, err := n1.KV().Put(w.Ctx, "key", nil, client.Await(sites, 0)); err != nil || meta.EmptySites != want {
				w.Errorf("waiting for %s skips %q: %v", sites, meta.EmptySites, err)
			}
		}
	})
}

func TestAwait_TimeoutIsAnErrorThatKeepsTheResult(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		agenttest.Stop(w.StartLearner("east"))
		c, wait := n1.KV(), client.Await("east", time.Second)
		check := func(call string, hasResult bool, revision uint64, err error) {
			w.Helper()
			if !hasResult || !errors.Is(err, client.ErrAwaitTimeout) || !strings.Contains(err.Error(), fmt.Sprintf("committed at revision %d,", revision)) {
				w.Errorf("%s at revision %d: has its result: %v; error: %v", call, revision, hasResult, err)
			}
		}

		ok, meta, err := c.Put(w.Ctx, "a/k", []byte("v"), wait, client.TTL(time.Hour))
		check("Put", ok && meta.MissingSites == "east", meta.Index, err)
		sum, meta, err := c.Increment(w.Ctx, "n", 5, wait, client.Once())
		check("Increment", sum == 5, meta.Index, err)
		id, meta, err := c.CreateSession(w.Ctx, client.Session{}, wait)
		check("CreateSession", id != "", meta.Index, err)
		copied, meta, err := c.Copy(w.Ctx, "a/", "b/", client.CopyOptions{Recurse: true, WaitFor: []client.WriteOption{wait}})
		check("Copy", copied.Keys == 1, meta.Index, err)
		before := meta.Index
		pairs := func(yield func(client.Pair, error) bool) { yield(client.Pair{Key: "c/k"}, nil) }
		imported, err := c.Import(w.Ctx, pairs, client.ImportOptions{WaitFor: []client.WriteOption{wait}})
		check("Import", imported.Records == 1, imported.Index, err)
		_, undone, err := c.Undo(w.Ctx, "c/", client.UndoOptions{Revision: before, WaitFor: []client.WriteOption{wait}})
		check("Undo", undone.Deleted == 1, undone.Index, err)

		if ok, _, err := c.Put(w.Ctx, "a/k", nil, wait, client.CAS(0)); ok || err != nil {
			w.Errorf("a write whose condition fails: %v, %v", ok, err)
		}
	})
}
