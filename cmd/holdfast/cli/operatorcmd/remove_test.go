package operatorcmd

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestRemovePeer_NamesOfflineEdgesIfTheMemberVotes(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, map[string]string{
			"/v1/operator/raft/configuration": `{"Servers":[{"ID":"n1","Voter":true},{"ID":"w1"}]}`,
			"/v1/edges":                       `{"Edges":[{"Name":"away","State":"unreachable"},{"Name":"here","State":"level"}]}`,
		}[r.URL.Path])
	}))
	defer server.Close()
	for id, warns := range map[string]bool{"n1": true, "w1": false} {
		r := clitest.Run(t, "", "operator", "remove-peer", "--yes", "--id", id, "--http-addr", server.URL)
		if r.Status != 0 || strings.Contains(r.Err, "offline edges (away)") != warns {
			t.Errorf("%s: got %+v", id, r)
		}
	}
}
