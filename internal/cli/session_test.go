package cli

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
)

// The API returns true for a missing session, but a user who mistypes an ID should be told.
func TestSessionDestroy_ReportsWhetherSessionExisted(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Consul-Index", "7")
		_, _ = io.WriteString(w, map[string]string{
			"GET /v1/session/info/there?consistent=": `[{"ID":"there"}]`,
			"GET /v1/session/info/typo?consistent=":  `[]`,
			"PUT /v1/session/destroy/there":          `true`,
			"PUT /v1/session/destroy/typo":           `true`,
		}[r.Method+" "+r.URL.RequestURI()])
	}))
	defer s.Close()
	t.Setenv("HOLDFAST_HTTP_ADDR", s.URL)
	cli(t, "", "session", "destroy", "there").wantOutput(t, "destroyed session there at index 7\n")
	cli(t, "", "session", "destroy", "typo").wantOutput(t, "there was no session typo; list the sessions with holdfast session list\n")
	cli(t, "", "session", "destroy", "typo", "--json").wantOutput(t, "{\n  \"OK\": true,\n  \"Index\": 7,\n  \"Existed\": false\n}\n")
}
