package kvcmd

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

// pretendEdges makes the running node seem to have the given edges.
func pretendEdges(t *testing.T, edges ...command.Edge) {
	mux := http.NewServeMux()
	mux.Handle("/", httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: strings.TrimPrefix(os.Getenv("HOLDFAST_HTTP_ADDR"), "http://")}))
	mux.HandleFunc("/v1/edges", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(command.Edges{Edges: edges})
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	t.Setenv("HOLDFAST_HTTP_ADDR", server.URL)
}

func TestCopies_GuardTheKeysThatSitesHold(t *testing.T) {
	clitest.StartStrictWithACLs(t, "hq/k", "config/a", "shops/s1/k", "shops/draft")
	clitest.SucceedLines(t, "sites set s* --prefix config/ --prefix shops/{site}/ --allow-wider --allow-narrower", "kv export hq/ -o f", "kv render hq/ -o f.yaml")
	rooted := " --token " + clitest.TokenFrom(t, "acl", "token", "create", "--write-prefix=shops/", "--root=shops/").SecretID
	pretendEdges(t, clitest.EdgeAt("s1", "e1", ""), clitest.EdgeAt("s2", "e2", ""), clitest.EdgeAt("lab", "e3", ""))
	for _, line := range []string{
		"kv cp hq/k config/", "kv mv --recurse hq/ config/", "kv cp shops/s1/k shops/s2/", "kv cp draft s1/" + rooted,
		"kv import f --prefix config/", "kv load f.yaml config/new/", "send hq/ --to here/config/", "send hq/ --file f --to here/config/",
	} {
		clitest.WantLine(t, line, 1, "would receive")
	}
	for _, line := range []string{"kv mv config/a hq/ --allow-wider", "send config/ --to here/old/ --mode move --yes"} {
		clitest.WantLine(t, line, 1, "--allow-narrower")
	}
	clitest.EditFile(t, "new.json", `[{"key":"new","value":"MQ=="}]`)
	clitest.WantNoWarning(t, "kv cp config/a hq/", "kv cp config/a shops/s1/", "kv mv config/a config/b", "kv cp hq/k shops/unused/",
		"kv cp hq/k config/ --allow-wider", "kv mv config/b hq/ --allow-narrower", "kv import new.json --prefix config/")
	t.Setenv(cliutil.StrictVariable, "")
	clitest.Run(t, clitest.SucceedLines(t, "kv export hq/"), "kv", "import", "--prefix=config/piped/").WantResult(t, 0, "would receive")
}
