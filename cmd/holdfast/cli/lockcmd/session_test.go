package lockcmd

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

// The API returns true for a missing session, but a user who mistypes an ID should be told.
func TestSessionDestroy_ReportsWhetherSessionExisted(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Consul-Index", "7")
		_, _ = io.WriteString(w, map[string]string{
			"GET /v1/session/info/there?consistent=": `[{"ID":"there"}]`,
			"GET /v1/session/info/typo?consistent=":  `[]`,
			"GET /v1/locks/?consistent=":             `{}`,
			"PUT /v1/session/destroy/there":          `true`,
			"PUT /v1/session/destroy/typo":           `true`,
		}[r.Method+" "+r.URL.RequestURI()])
	}))
	defer s.Close()
	t.Setenv("HOLDFAST_HTTP_ADDR", s.URL)
	clitest.Run(t, "", "session", "destroy", "there", "--force").WantOutput(t, "destroyed session there at index 7\n")
	clitest.Run(t, "", "session", "destroy", "typo").WantOutput(t, "there was no session typo; list the sessions with holdfast session list\n")
	clitest.Run(t, "", "session", "destroy", "typo", "--json").WantOutput(t, "{\n  \"OK\": true,\n  \"Index\": 7,\n  \"Existed\": false\n}\n")
}

func TestSessionDestroy_WorksAtAnOlderNode(t *testing.T) {
	mux := http.NewServeMux()
	for route, body := range map[string]string{"/v1/session/info/s": `[{"ID":"s","TTL":"1m"}]`, "/v1/session/destroy/s": "true"} {
		mux.HandleFunc(route, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("X-Consul-Index", "7")
			_, _ = io.WriteString(w, body)
		})
	}
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusNotFound)
		_, _ = io.WriteString(w, `{"error":"unknown_path","message":"Invalid path"}`)
	})
	s := httptest.NewServer(mux)
	defer s.Close()
	t.Setenv("HOLDFAST_HTTP_ADDR", s.URL)
	for _, strict := range []string{"0", "1"} {
		t.Setenv("HOLDFAST_STRICT", strict)
		if r := clitest.Run(t, "", "session", "destroy", "s"); r.Status != 0 {
			t.Errorf("with strict=%s: %+v", strict, r)
		}
	}
}
