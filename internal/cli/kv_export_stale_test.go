package cli

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"
)

func TestKVExport_WarnsAtANodeThatIsCutOff(t *testing.T) {
	l, _ := startBootstrapped(t)
	cli(t, "", "kv", "put", "a", "1")
	wantParts(t, cli(t, "", "kv", "export"), 0, "!out of date")
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: l.cfg.HTTP})
	proxy.ModifyResponse = func(r *http.Response) error {
		r.Header.Set("X-Holdfast-Staleness", "unknown")
		return nil
	}
	node := httptest.NewServer(proxy)
	defer node.Close()
	t.Setenv("HOLDFAST_HTTP_ADDR", node.URL)
	wantParts(t, cli(t, "", "kv", "export"), 0, "may be out of date")
	wantParts(t, cli(t, "", "kv", "export", "--stale"), 0, "!out of date")
}
