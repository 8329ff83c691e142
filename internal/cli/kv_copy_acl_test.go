package cli

import (
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path"
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

func TestCheckDenyRules_CoversTeamTokensAndPipes(t *testing.T) {
	startStrictWithACLs(t, "app/secret/x")
	cli(t, `key_prefix "app/" {policy="read"} key_prefix "app/secret/" {policy="deny"}`, "acl", "policy", "put", "team", "-")
	writer := " --token " + tokenFrom(t, "acl", "token", "create", "--write-prefix=app/").SecretID
	rooted := " --token " + tokenFrom(t, "acl", "token", "create", "--write-prefix=app/", "--root=app/").SecretID
	wantLine(t, "kv cp app/secret/x app/x"+writer, 1, `another client deny access to "app/secret/x"`)
	wantLine(t, "kv cp secret/x y"+rooted, 1, `another client deny access to "secret/x"`)
	export := succeedLines(t, "kv export app/secret/")
	cli(t, export, "kv", "import", "--prefix=app/old/").wantResult(t, 1, `policy "team"`)
	// A token learns nothing about the rules for keys that it cannot read.
	outsider := tokenFrom(t, "acl", "token", "create", "--write-prefix=app/own/").SecretID
	cli(t, export, "kv", "import", "--prefix=app/own/", "--token", outsider).wantResult(t, 0, "1 record")
	t.Setenv(cliutil.StrictVariable, "")
	cli(t, export, "kv", "import", "--prefix=app/old/").wantResult(t, 0, `policy "team"`)
}

func TestCopies_GuardAPublicPrefixOfAnotherCluster(t *testing.T) {
	startStrictWithACLs(t, "app/k")
	export := succeedLines(t, "kv export app/")
	source := " --http-addr " + os.Getenv("HOLDFAST_HTTP_ADDR") + " --token " + tokenFrom(t, "acl", "token", "create", "--policy=global-management").SecretID
	t.Setenv("CONSUL_HTTP_TOKEN", "")
	startStrictWithACLs(t)
	cli(t, `key_prefix "app/" {policy="read"}`, "acl", "policy", "put", "public", "-")
	succeedLines(t, "acl token update anonymous --policy public --allow-wider")
	editFile(t, "f", export)
	editFile(t, "token", tokenFrom(t, "acl", "token", "create", "--policy=global-management").SecretID)
	send := "send app/" + source + " --to-token-file token --to " + os.Getenv("HOLDFAST_HTTP_ADDR")
	for _, line := range []string{"kv import f", "send app/ --file f --to here", send} {
		wantLine(t, line, 1, "--allow-wider")
	}
	succeedLines(t, "kv import f --prefix closed/", send+"/private/")
}

func TestMirror_GuardsKeysThatDoNotExistYet(t *testing.T) {
	startStrictWithACLs(t, "app/k")
	editFile(t, "team", `key_prefix "" {policy="read"} key_prefix "app/secret/" {policy="deny"} key_prefix "safe/secret/" {policy="deny"}`)
	editFile(t, "public", `key_prefix "www/public/" {policy="read"}`)
	succeedLines(t, "acl policy put team team", "acl policy put public public", "acl token update anonymous --policy public --allow-wider")
	wantLine(t, "mirror app/ --to here/copy/", 1, `deny access to "app/secret/`)
	wantLine(t, "mirror app/ --to here/www/", 1, "without a token")
	succeedLines(t, "send app/ --to here/once/", "mirror app/ --to here/safe/", "mirror app/ --to here/part/ --except app/secret/ --allow-unmatched")
}

func TestSend_GuardsItsOwnClusterUnderAnyAddress(t *testing.T) {
	startStrictWithACLs(t, "app/secret/x")
	cli(t, `key_prefix "app/" {policy="read"} key_prefix "app/secret/" {policy="deny"}`, "acl", "policy", "put", "team", "-")
	editFile(t, "token", tokenFrom(t, "acl", "token", "create", "--policy=global-management").SecretID)
	address := path.Base(os.Getenv("HOLDFAST_HTTP_ADDR"))
	proxy := httptest.NewServer(httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: address}))
	defer proxy.Close()
	for _, store := range []string{"consul://" + address, proxy.URL} {
		wantLine(t, "send app/secret/ --to-token-file token --to "+store+"/app/old/", 1, `policy "team"`)
	}
}
