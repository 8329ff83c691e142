package copying_test

import (
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestCheckDenyRules_CoversTeamTokensAndPipes(t *testing.T) {
	clitest.StartInDirWithACLs(t, "app/secret/x")
	clitest.Run(t, `key_prefix "app/" {policy="read"} key_prefix "app/secret/" {policy="deny"}`, "acl", "policy", "put", "team", "-")
	writer := " --token " + clitest.TokenFrom(t, "acl", "token", "create", "--write-prefix=app/").SecretID
	rooted := " --token " + clitest.TokenFrom(t, "acl", "token", "create", "--write-prefix=app/", "--root=app/").SecretID
	clitest.WantLine(t, "kv cp app/secret/x app/x"+writer, 1, "another client")
	clitest.WantLine(t, "kv cp secret/x y"+rooted, 1, "another client")
	export := clitest.SucceedLines(t, "kv export app/secret/")
	clitest.Run(t, export, "kv", "import", "--prefix=app/old/").WantResult(t, 1, `policy "team"`)
	// A token learns nothing about the rules for keys that it cannot read.
	outsider := clitest.TokenFrom(t, "acl", "token", "create", "--write-prefix=app/own/").SecretID
	clitest.Run(t, export, "kv", "import", "--prefix=app/own/", "--token", outsider).WantResult(t, 0, "1 record")
}

func TestCopies_GuardAPublicPrefixOfAnotherCluster(t *testing.T) {
	clitest.StartInDirWithACLs(t, "app/k")
	export := clitest.SucceedLines(t, "kv export app/")
	source := " --http-addr " + os.Getenv("HOLDFAST_HTTP_ADDR") + " --token " + clitest.TokenFrom(t, "acl", "token", "create", "--policy=global-management").SecretID
	t.Setenv("CONSUL_HTTP_TOKEN", "")
	clitest.StartInDirWithACLs(t)
	clitest.Run(t, `key_prefix "app/" {policy="read"}`, "acl", "policy", "put", "public", "-")
	clitest.SucceedLines(t, "acl token update anonymous --policy public --allow expose")
	clitest.EditFile(t, "f", export)
	clitest.EditFile(t, "token", clitest.TokenFrom(t, "acl", "token", "create", "--policy=global-management").SecretID)
	send := "copy send app/" + source + " --to-token-file token --to " + os.Getenv("HOLDFAST_HTTP_ADDR")
	for _, line := range []string{"kv import f", "copy send app/ --file f --to here", send} {
		clitest.WantLine(t, line, 1, "--allow expose")
	}
	clitest.SucceedLines(t, "kv import f --prefix closed/", send+"/private/")
}

func TestMirror_GuardsKeysThatDoNotExistYet(t *testing.T) {
	long.Skip(t)
	clitest.StartInDirWithACLs(t, "app/k")
	clitest.EditFile(t, "team", `key_prefix "" {policy="read"} key_prefix "app/secret/" {policy="deny"} key_prefix "safe/secret/" {policy="deny"}`)
	clitest.EditFile(t, "public", `key_prefix "www/public/" {policy="read"}`)
	clitest.SucceedLines(t, "acl policy put team team", "acl policy put public public", "acl token update anonymous --policy public --allow expose")
	clitest.WantLine(t, "copy mirror app/ --to here/copy/", 1, "--allow expose")
	clitest.WantLine(t, "copy mirror app/ --to here/www/", 1, "without a token")
	clitest.SucceedLines(t, "copy send app/ --to here/once/", "copy mirror app/ --to here/safe/", "copy mirror app/ --to here/part/ --except app/secret/ --allow-unmatched")
}

func TestSend_GuardsItsOwnClusterUnderAnyAddress(t *testing.T) {
	clitest.StartInDirWithACLs(t, "app/secret/x")
	clitest.Run(t, `key_prefix "app/" {policy="read"} key_prefix "app/secret/" {policy="deny"}`, "acl", "policy", "put", "team", "-")
	clitest.EditFile(t, "token", clitest.TokenFrom(t, "acl", "token", "create", "--policy=global-management").SecretID)
	address := path.Base(os.Getenv("HOLDFAST_HTTP_ADDR"))
	proxy := httptest.NewServer(httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: address}))
	defer proxy.Close()
	for _, store := range []string{"consul://" + address, proxy.URL} {
		clitest.WantLine(t, "copy send app/secret/ --to-token-file token --to "+store+"/app/old/", 1, `policy "team"`)
	}
}
