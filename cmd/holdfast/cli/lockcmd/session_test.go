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
