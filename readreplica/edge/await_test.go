package edge_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/client"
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
