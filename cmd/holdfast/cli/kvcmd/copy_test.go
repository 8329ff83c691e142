package kvcmd

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

// serveInTurn responds to each request with the next of the bodies, and then drops the connection.
func serveInTurn(t *testing.T, bodies ...string) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("count") {
			_, _ = io.WriteString(w, `{"Keys":0}`)
			return
		}
		if strings.HasPrefix(r.URL.Path, "/v1/journaled/") {
			_, _ = io.WriteString(w, "true")
			return
		}
		if strings.HasPrefix(r.URL.Path, "/v1/plan/") {
			_, _ = io.WriteString(w, "{}")
			return
		}
		if len(bodies) == 0 {
			panic(http.ErrAbortHandler)
		}
		w.Header().Set("X-Consul-Index", "9")
		_, _ = io.WriteString(w, bodies[0])
		bodies = bodies[1:]
	}))
	t.Cleanup(server.Close)
	t.Setenv("HOLDFAST_HTTP_ADDR", server.Listener.Addr().String())
}

func TestKVCopy_FailsIfTheSourceChangedBetweenSteps(t *testing.T) {
	const first, changed = `{"Keys":2,"Total":4,"After":"a/2"}`, `{"Keys":2,"SourceChanged":true}`
	serveInTurn(t, first, changed)
	clitest.Run(t, "", "kv", "cp", "--recurse", "a/", "b/").WantError(t, "the target may differ")
	serveInTurn(t, first, changed, `["a/counter"]`)
	clitest.Run(t, "", "kv", "mv", "--recurse", "a/", "b/").WantError(t, `such as ["a/counter"]; stop the writers, and compare these keys`)
	serveInTurn(t, first, `{"Keys":1,"SourceChanged":true}`, `[]`)
	clitest.Run(t, "", "kv", "mv", "--recurse", "a/", "b/").WantError(t, "moved 3 keys of 4")
}

func TestKVMove_SaysHowFarItGotIfItsNodeDies(t *testing.T) {
	for want, steps := range map[string][]string{"either no keys or those of the first step": nil, "moved 2 of 4 keys": {`{"Keys":2,"Total":4,"After":"a/2"}`}} {
		serveInTurn(t, steps...)
		if r := clitest.Run(t, "", "kv", "mv", "--recurse", "a/", "b/"); r.Status != 2 || !strings.Contains(r.Err, want) {
			t.Errorf("got the status %d and %q, want %q", r.Status, r.Err, want)
		}
	}
}

func TestKVCopy_RejectsAnEmptyTarget(t *testing.T) {
	clitest.WithoutNode(t, "kv", "mv", "--recurse", "--overwrite", "a/", "").WantError(t, "TO is empty")
}
