package kvcmd

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestKVExport_AsksOnceForTheModeAndItsToken(t *testing.T) {
	l, _ := clitest.StartBootstrapped(t)
	clitest.SucceedLines(t, "kv put a 1")
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: l.Config.HTTP})
	asked := map[string]*atomic.Int32{"/v1/acl/mode": {}, "/v1/acl/token/self": {}}
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if n := asked[r.URL.Path]; n != nil {
			n.Add(1)
		}
		proxy.ServeHTTP(w, r)
	}))
	defer node.Close()
	t.Setenv("HOLDFAST_HTTP_ADDR", node.URL)

	file := filepath.Join(t.TempDir(), "export")
	for _, export := range []string{"a new file", "a replaced file"} {
		clitest.Succeed(t, "kv", "export", "-o", file)
		for path, n := range asked {
			if got := n.Swap(0); got != 1 {
				t.Errorf("%s: %d requests for %s, want 1", export, got, path)
			}
		}
	}
}
