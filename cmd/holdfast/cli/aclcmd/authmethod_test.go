package aclcmd

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/feature/security/login/logintest"
)

func TestAuthMethod_MistakesAreReported(t *testing.T) {
	clitest.StartBootstrapped(t)
	issuer := logintest.New("")
	server := httptest.NewUnstartedServer(issuer)
	issuer.URL = "http://" + server.Listener.Addr().String()
	server.Start()
	defer server.Close()
	run := func(input, args string) clitest.Result { return clitest.Run(t, input, strings.Fields(args)...) }
	const config = `{"OIDCDiscoveryURL": %q, "BoundAudiences": ["holdfast"]}`
	clitest.WantParts(t, run(fmt.Sprintf(config, issuer.URL), "acl auth-method create good -"), 0, "!warning")
	clitest.WantParts(t, run("", "acl binding-rule create --method good --bind-type policy --bind-name global-management --allow expose"), 0, "!warning")
	run("", "quota set a/ --keys 1")
	clitest.WantParts(t, run("", "doctor"), 0, "!host_issuer_unreachable", "!binding_missing", "!quota_full")

	clitest.WantParts(t, run(fmt.Sprintf(config, issuer.URL+"/typo"), "acl auth-method create wrong -"), 0, "warning: this host cannot fetch")
	clitest.WantParts(t, run("", "acl binding-rule create --method good --bind-type role --bind-name typo"), 0, `warning: a binding rule of auth method good names the role "typo"`)
	issuer.Down.Store(true)
	run("", "kv put a/1 v")
	r := run("", "doctor")
	clitest.WantParts(t, r, r.Status, "host_issuer_unreachable", "binding_missing", "quota_full")
}

// staticMethod creates the auth method k8s, whose logins have the root team/, from a key set. It returns a file with a JWT.
func staticMethod(t *testing.T) string {
	issuer, keys, dir := logintest.New("https://kubernetes.default.svc"), httptest.NewRecorder(), t.TempDir()
	issuer.ServeHTTP(keys, httptest.NewRequest("GET", "/openid/v1/jwks", nil))
	for name, text := range map[string]string{"jwks": keys.Body.String(), "jwt": issuer.JWT("a", nil)} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	clitest.WantParts(t, clitest.Run(t, `{"BoundAudiences": ["holdfast"]}`, "acl", "auth-method", "create", "k8s", "-", "--jwks-file", filepath.Join(dir, "jwks")), 0, "!warning")
	clitest.Run(t, `key_prefix "" { policy = "write" }`, "acl", "policy", "put", "team", "-")
	for kind, name := range map[string]string{"policy": "team", "root": "team/"} {
		clitest.WantParts(t, clitest.Run(t, "", "acl", "binding-rule", "create", "--method", "k8s", "--bind-type", kind, "--bind-name", name), 0, "!warning")
	}
	return filepath.Join(dir, "jwt")
}

func TestLoginFlags_WinOverATokenInTheEnvironment(t *testing.T) {
	clitest.StartBootstrapped(t)
	admin := os.Getenv("CONSUL_HTTP_TOKEN")
	t.Setenv("HOLDFAST_TOKEN", admin)
	put := []string{"kv", "put", "--auth-method", "k8s", "--bearer-token-file", staticMethod(t)}
	clitest.WantParts(t, clitest.Run(t, "", append(put, "a", "1")...), 0, "!warning")
	clitest.WantParts(t, clitest.Run(t, "", "kv", "get", "team/a"), 0, "1")
	clitest.WantParts(t, clitest.Run(t, "", append(put, "b", "2", "--token", admin)...), 1, "only one of them")
	clitest.WantParts(t, clitest.Run(t, "", "kv", "get", "b"), 1, "does not exist")
}

func TestLogin_RenewWaitsForTheLeaderAtItsStart(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusInternalServerError)
		fmt.Fprint(w, `{"error":"no_leader","message":"No cluster leader"}`)
	}))
	defer node.Close()
	dir := clitest.DirWith(t, map[string]string{"jwt": "jwt", "token": "earlier"})
	sink := filepath.Join(dir, "token")
	p := clitest.StartProcess(t, "login", "--http-addr", node.URL, "--method=m", "--bearer-token-file", filepath.Join(dir, "jwt"), "--token-sink-file", sink, "--renew")
	p.Await("will try again")
	if !clitest.FileEquals(sink, []byte("earlier")) {
		t.Error("the earlier token is gone")
	}
}

func TestBindingRule_IsRefusedIfItAdmitsEveryRepository(t *testing.T) {
	clitest.StartBootstrapped(t)
	run := func(input, args string) clitest.Result { return clitest.Run(t, input, strings.Fields(args)...) }
	config := fmt.Sprintf(`{"JWTValidationPubKeys": [%q], "BoundIssuer": "https://gitlab.com", "BoundAudiences": ["holdfast"], "ClaimMappings": {"project_path": "project"}}`,
		logintest.New("").PublicKey())
	clitest.WantParts(t, run(`key_prefix "a/" {policy = "write"}`, "acl policy put deploy -"), 0)
	clitest.WantParts(t, run(config, "acl auth-method create ci -"), 0, "!warning")
	const create = "acl binding-rule create --method ci --bind-type policy --bind-name deploy"
	clitest.WantParts(t, run("", create), 1, "--allow expose")
	clitest.WantParts(t, run("", create+" --allow expose"), 0, "warning")
	clitest.WantParts(t, run("", create+` --selector value.project=="acme/shop"`), 0, "!warning")
	clitest.WantParts(t, run("", "acl auth-method update ci --description new"), 0, "warning")
	clitest.WantParts(t, run("", "acl auth-method list --json"), 0, "Warnings")
}
