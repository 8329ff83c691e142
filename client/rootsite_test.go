package client

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestClient_NeverUsesTheRootOfAnotherSite(t *testing.T) {
	for name, test := range map[string]struct {
		first    int // the status of the first address, or 0 if it is down
		rootSite string
		want     string
	}{
		"the first address is down":          {0, "", ""},
		"the first address names its site":   {http.StatusServiceUnavailable, "", "shop-1.b"},
		"the configuration names the site":   {0, "shop-1", "shop-1.b"},
		"the first address is at other site": {http.StatusOK, "shop-2", "shop-2.a"},
	} {
		var served string
		c, _ := New(Config{Addresses: []string{"shop-1.a", "shop-2.a", "shop-1.b"}, RootSite: test.rootSite, HTTP: &http.Client{Transport: stream(func(r *http.Request) (*http.Response, error) {
			w, first := httptest.NewRecorder(), r.URL.Host == "shop-1.a"
			site, _, _ := strings.Cut(r.URL.Host, ".")
			if first && test.first == 0 {
				return nil, errors.New("connection refused")
			}
			if expected := r.Header.Get(headerRootSite); expected != firstRootSite && expected != site {
				http.Error(w, `{"error":"forbidden","message":"other keys","local":true}`, http.StatusForbidden)
				return w.Result(), nil
			}
			if w.Header().Set(headerRootSite, site); first && test.first != http.StatusOK {
				http.Error(w, `{"error":"no_leader","message":"no leader"}`, test.first)
				return w.Result(), nil
			}
			served = r.URL.Host
			_, _ = io.WriteString(w, "[]")
			return w.Result(), nil
		})}})
		if _, _, err := c.Keys(t.Context(), "", ""); served != test.want || (err == nil) != (test.want != "") {
			t.Errorf("%s: served by %q, want %q: %v", name, served, test.want, err)
		}
	}
}
