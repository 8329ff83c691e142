package aclcmd

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestACL_CommandsForOneRecordListNoOthers(t *testing.T) {
	l, _ := clitest.StartBootstrapped(t)
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: l.Config.HTTP})
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if slices.Contains([]string{"/v1/acl/tokens", "/v1/acl/policies", "/v1/acl/roles"}, r.URL.Path) {
			t.Errorf("a command has requested %s", r.URL)
		}
		proxy.ServeHTTP(w, r)
	}))
	defer node.Close()
	t.Setenv("HOLDFAST_HTTP_ADDR", node.URL)

	for _, done := range []string{"created", "updated"} {
		clitest.WantParts(t, clitest.Run(t, `key_prefix "a/" { policy = "read" }`, "acl", "policy", "put", "app", "-"), 0, done+" policy app")
		clitest.WantLine(t, "acl role put readers --policy app", 0, done+" role readers")
	}
	token := clitest.TokenFrom(t, "acl", "token", "create", "--policy", "app")
	clitest.SucceedLines(t, "acl token update --description new "+token.AccessorID, "acl token read "+token.SecretID, "acl token delete --yes "+token.AccessorID)
	staticMethod(t) // creates binding rules
}
