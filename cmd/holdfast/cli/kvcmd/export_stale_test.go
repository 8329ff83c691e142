package kvcmd

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestKVExport_WarnsAtANodeThatIsCutOff(t *testing.T) {
	l, _ := clitest.StartBootstrapped(t)
	clitest.Run(t, "", "kv", "put", "a", "1")
	clitest.WantParts(t, clitest.Run(t, "", "kv", "export"), 0, "!out of date")
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: l.Config.HTTP})
	proxy.ModifyResponse = func(r *http.Response) error {
		r.Header.Set("X-Holdfast-Staleness", "unknown")
		return nil
	}
	node := httptest.NewServer(proxy)
	defer node.Close()
	t.Setenv("HOLDFAST_HTTP_ADDR", node.URL)
	clitest.WantParts(t, clitest.Run(t, "", "kv", "export"), 0, "may be out of date")
	clitest.WantParts(t, clitest.Run(t, "", "kv", "export", "--stale"), 0, "!out of date")
}
