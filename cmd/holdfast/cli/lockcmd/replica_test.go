package lockcmd

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/consistency"
)

func TestLock_StartsTheCommandOnceTheNodeHasCaughtUp(t *testing.T) {
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "a")
	caughtUp := filepath.Join(t.TempDir(), "caught-up")
	var reads atomic.Int32
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: l.Config.HTTP})
	proxy.ModifyResponse = func(r *http.Response) error {
		if !r.Request.URL.Query().Has("stale") {
			return nil
		}
		if reads.Add(1) < 3 {
			r.Header.Set("X-Consul-Index", "1")
			r.Header.Set("X-Holdfast-Applied", "1")
			return nil
		}
		return os.WriteFile(caughtUp, nil, 0o600)
	}
	behind := httptest.NewServer(proxy)
	defer behind.Close()
	clitest.Succeed(t, "lock", "--http-addr", behind.URL, "job", "--", "test", "-e", caughtUp)
}

func TestLock_GivesItsCommandTheVerifiedNodeFirst(t *testing.T) {
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "a")
	down := httptest.NewServer(nil)
	down.Close()
	t.Setenv("HOLDFAST_HTTP_ADDR", down.URL+","+l.Config.HTTP)
	clitest.Succeed(t, "lock", "job", "--", "printenv", "HOLDFAST_HTTP_ADDR").WantOutput(t, l.Config.HTTP+","+down.URL+"\n")
}

func TestKVGet_IsConsistentUnderALock(t *testing.T) {
	var consistent atomic.Bool
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/kv/a" {
			consistent.Store(r.URL.Query().Has("consistent"))
		}
		w.Header().Set("X-Consul-Index", "1")
		w.WriteHeader(http.StatusNotFound)
	}))
	defer node.Close()
	t.Setenv("HOLDFAST_LOCK_FENCE", "7")
	for flag, want := range map[string]bool{"--verbose": true, "--stale": false} {
		clitest.Run(t, "", "kv", "get", "a", "--http-addr", node.URL, flag)
		if consistent.Load() != want {
			t.Errorf("with %s, consistent is %t", flag, !want)
		}
	}
}

func TestWatchers_StartFromCurrentKeysUnderALock(t *testing.T) {
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "app/a")
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: l.Config.HTTP})
	cutOff := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("consistent") {
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, r)
	}))
	defer cutOff.Close()
	t.Chdir(t.TempDir())
	t.Setenv("HOLDFAST_HTTP_ADDR", cutOff.URL)
	t.Setenv(consistency.FenceVariable, "7")
	for _, line := range []string{"exec --prefix app/ -- true", "kv pull --watch app/ dir", "kv render --watch app/ -o f", "kv watch --init app/"} {
		if r := clitest.Run(t, "", strings.Fields(line)...); r.Status == 0 || !strings.Contains(r.Err, "previous holder") {
			t.Fatalf("%s: %+v", line, r)
		}
	}
}
