package edge_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
)

func TestBlockingQuery_OfNothingSleepsUnlessThatMayHaveChanged(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.KeepHistory(20)
		n1 := w.StartHome(1)
		shop := w.StartEdge("shop")
		remove := func(key string) uint64 {
			_, meta, err := n1.KV().Delete(w.Ctx, key)
			w.Must(err)
			return meta.Index
		}
		expect := func(sleeps bool, what, key string, index uint64) {
			shop.Get("other", client.Consistent())
			for _, h := range []*agenttest.Host{n1, shop} {
				for _, kind := range []string{"raw", "recurse", "keys", "count"} {
					began := time.Now()
					status, _ := h.Request("GET", fmt.Sprintf("/v1/kv/%s?%s&index=%d&wait=50ms", key, kind, index), "", "", "")
					if took := time.Since(began); (took >= 50*time.Millisecond) != sleeps || (status != 404 && status != 200) {
						w.Errorf("%s, with %s at %s: status %d after %v", what, kind, h, status, took)
					}
				}
			}
		}
		first := n1.Put("other", "1")
		created := n1.Put("gone", "1")
		deleted := remove("gone")
		expect(false, "created, and deleted by the last write", "gone", first)
		n1.Put("other", "2")
		expect(true, "never there", "none", first)
		expect(true, "deleted before", "gone", deleted)
		expect(false, "deleted since", "gone", created)
		expect(false, "created and deleted since", "gone", first)
		time.Sleep(7 * time.Second) // in virtual time
		expect(false, "never there, and the client has not advanced its index", "none", first)

		for i := range 100 {
			n1.Put("other", fmt.Sprint(i))
		}
		w.Within(5*time.Minute, "the history is compacted", func() bool {
			_, _, err := shop.KV().Get(w.Ctx, "other", client.AtRevision(deleted+1, 0))
			return errors.Is(err, client.ErrCompacted)
		})
		expect(false, "no longer known", "gone", first)
	})
}
