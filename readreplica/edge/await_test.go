package edge_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

func TestAwait_NamesTheSitesThatHoldNoneOfTheKeys(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		n1.limit("shop-*", "config/", "shops/{site}/")
		w.startEdge("shop-1")
		w.startEdge("shop-2")
		for key, want := range map[string]string{"config/a": "", "confg/a": "shop-1,shop-2", "shops/shop-1/a": "shop-2"} {
			_, body := n1.request(http.MethodPut, "/v1/bulk/?await=site:shop-*", `{"key":"`+key+`","value":""}`, "", "")
			_, rest, _ := strings.Cut(body, `"ExcludedSites":"`)
			if got, _, _ := strings.Cut(rest, `"`); got != want {
				w.Errorf("an import of %s: %s", key, body)
			}
			if _, meta, err := n1.kv().Put(w.ctx, key, nil, client.Await("", 0)); err != nil || meta.ExcludedSites != want {
				w.Errorf("a put of %s excludes %q: %v", key, meta.ExcludedSites, err)
			}
		}
	})
}

func TestAwait_NamesTheLabeledSitesWithoutNodes(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		w.startEdge("shop-1")
		for _, site := range []string{"shop-1", "shop-9"} {
			_, _, err := n1.kv().LabelSite(w.ctx, site, command.LabelChange{Set: command.Labels{"ring": "x"}})
			w.must(err)
		}
		for sites, want := range map[string]string{"ring=x": "shop-9", "shop-1": ""} {
			if _, meta, err := n1.kv().Put(w.ctx, "key", nil, client.Await(sites, 0)); err != nil || meta.EmptySites != want {
				w.Errorf("waiting for %s skips %q: %v", sites, meta.EmptySites, err)
			}
		}
	})
}
