package client

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// twoSites stands for the nodes "near" and "far". The first is down while its revision is 0.
type twoSites struct {
	near atomic.Uint64
	far  uint64
}

func (s *twoSites) RoundTrip(r *http.Request) (*http.Response, error) {
	site, revision := r.URL.Hostname(), s.far
	if site == "near" {
		revision = s.near.Load()
	}
	if revision == 0 {
		return nil, fmt.Errorf("%s is down", site)
	}
	w := httptest.NewRecorder()
	for name, value := range map[string]any{
		"X-Consul-Index": revision, "X-Holdfast-Applied": revision, "X-Consul-Knownleader": true,
		"X-Holdfast-Node": site, "X-Holdfast-Site": site, "X-Holdfast-Staleness": 0,
	} {
		w.Header().Set(name, fmt.Sprint(value))
	}
	fmt.Fprint(w, `[{"Key":"k"}]`)
	return w.Result(), nil
}

func TestClient_ReturnsToAnEarlierSiteUnlessThatWasReplaced(t *testing.T) {
	for far, want := range map[uint64]string{8: "near", 1 << 40: "far"} {
		synctest.Test(t, func(t *testing.T) {
			sites := &twoSites{far: far}
			c, err := New(Config{Addresses: []string{"near:8500", "far:8500"}, HTTP: &http.Client{Transport: sites}})
			if err != nil {
				t.Fatal(err)
			}
			var m Meta
			for range 60 {
				if _, m, err = c.Get(t.Context(), "k", Stale()); err != nil {
					t.Fatal(err)
				}
				sites.near.Store(7)
				time.Sleep(time.Second) // virtual
			}
			if m.Site != want {
				t.Errorf("with revision %d at the later site, the client uses %s, want %s", far, m.Site, want)
			}
		})
	}
}
