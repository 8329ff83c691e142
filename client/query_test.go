package client

import (
	"math/rand/v2"
	"net/url"
	"testing"

	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

func TestQuery_MatchesURLValues(t *testing.T) {
	r := rand.New(rand.NewPCG(seed.Value(), 2))
	names, values := []string{"at", "await", "wait", "stale", "max_stale"}, []string{"", "1", "a&wait=b", "ü /%+"}
	var q query
	model := url.Values{}
	for range 2000 {
		name, value := names[r.IntN(len(names))], values[r.IntN(len(values))]
		if q.Has(name) != model.Has(name) || string(q) != model.Encode() {
			t.Fatalf("%q, want %q; has %s: %v", q, model.Encode(), name, q.Has(name))
		}
		if r.IntN(2) == 0 {
			q.Del(name)
			model.Del(name)
		} else {
			q.Set(name, value)
			model.Set(name, value)
		}
	}
}
