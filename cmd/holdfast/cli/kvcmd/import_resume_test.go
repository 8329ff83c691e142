package kvcmd

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestKVImport_KeepsAWriteBetweenTwoAttempts(t *testing.T) {
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "p/c")
	clitest.SucceedLines(t, "kv put p/c mistake")
	node := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: strings.TrimPrefix(os.Getenv("HOLDFAST_HTTP_ADDR"), "http://")})
	var interrupted atomic.Bool
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut && !interrupted.Swap(true) {
			l.Request("PUT", r.URL.Path, `{"key":"a","value":"MQ=="} {"key":"b","value":"MQ=="}`)
			l.Request("PUT", "/v1/kv/p/b", "newer")
			panic(http.ErrAbortHandler)
		}
		node.ServeHTTP(w, r)
	}))
	defer proxy.Close()
	const input = `{"key":"a","value":"MQ=="} {"key":"b","value":"MQ=="} {"key":"c","value":"MQ=="}`
	clitest.Run(t, input, "kv", "import", "--prefix=p/", "--http-addr", proxy.URL).WantResult(t, 0, "3 records", "1 retry")
	clitest.WantLine(t, "kv render --format=env p/", 0, "a=1\nb=newer\nc=1\n")
}

func TestKVImport_AwaitsJournalsForRecordsThatItDoesNotResend(t *testing.T) {
	long.Skip(t)
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "other")
	node := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: strings.TrimPrefix(os.Getenv("HOLDFAST_HTTP_ADDR"), "http://")})
	const record = `{"key":"t/a","value":"MQ=="}`
	for _, input := range []string{record, record + `{"key":"u/b","value":"MQ=="}`} {
		var written atomic.Bool
		proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPut && !written.Swap(true) {
				l.Request("PUT", r.URL.Path, input)
				l.Request("PUT", "/v1/kv/t/a", "newer")
			} else if !strings.HasPrefix(r.URL.Path, "/v1/journaled/t/") {
				node.ServeHTTP(w, r)
				return
			}
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusGatewayTimeout)
			_, _ = w.Write([]byte(`{"error":"not_journaled","message":"no journal"}`))
		}))
		t.Cleanup(proxy.Close)
		r := clitest.Run(t, input, "kv", "import", "--timeout=2s", "--http-addr", proxy.URL)
		if r.Status != 2 || strings.Count(r.Err, "warning: retrying") != 1 || !strings.Contains(r.Err, "committed") {
			t.Errorf("%s: %+v", input, r)
		}
	}
}
