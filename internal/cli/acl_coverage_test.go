package cli

import (
	"path/filepath"
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

func TestStrictMode_ChecksWhatAPrefixOrTokenCovers(t *testing.T) {
	l := startWithACL(t, "--bootstrap-expect=1")
	l.request("GET", "/readyz", "")
	l.waitMember()
	t.Setenv("CONSUL_HTTP_TOKEN", tokenFrom(t, "acl", "bootstrap").SecretID)
	t.Setenv(cliutil.StrictVariable, "1")
	for _, key := range []string{"app/db/host", "app/web/port", "app-secrets/key"} {
		cli(t, "", "kv", "put", key, "v").wantResult(t, 0)
	}

	t.Run("a forgotten slash", func(t *testing.T) {
		cli(t, "", "sites", "set", "a-*", "--prefix=app").wantError(t, "app-secrets/")
		cli(t, "", "sites", "set", "b-*", "--write-prefix=app").wantError(t, "app-secrets/")
		cli(t, "", "acl", "token", "create", "--read-prefix=app").wantResult(t, 1, "app-secrets/")
		cli(t, "", "sites", "set", "a-*", "--prefix=app", "--allow-wider").wantResult(t, 0)
		cli(t, "", "sites", "set", "a-*", "--prefix=app", "--read-only").wantResult(t, 0)
		cli(t, "", "sites", "set", "c-*", "--prefix=app/db").wantResult(t, 1, "does not end with a slash")
		t.Setenv(cliutil.StrictVariable, "")
		cli(t, "", "sites", "set", "d-*", "--prefix=app").wantResult(t, 0, "app-secrets/")
	})
	t.Run("a forgotten slash in a copy or a restore", func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "all.snap")
		cli(t, "", "kv", "put", "db/a", "v").wantResult(t, 0)
		cli(t, "", "snapshot", "save", file).wantResult(t, 0)
		cli(t, "", "kv", "put", "db2/a", "v").wantResult(t, 0)
		cli(t, "", "send", "db", "--to=here/copy").wantResult(t, 1, "also matches")
		cli(t, "", "kv", "delete", "db/a").wantResult(t, 0)
		cli(t, "", "compare", file, "here", "--prefix=db", "--repair=a-to-b", "--yes").wantResult(t, 1, "also matches")
		cli(t, "", "restore", "--from", file, "--prefix=db", "--yes").wantResult(t, 1, "also matches")
		cli(t, "", "kv", "get", "db2/a").wantResult(t, 0)
		cli(t, "", "restore", "--from", file, "--prefix=db", "--yes", "--all").wantResult(t, 0)
	})
	t.Run("a forgotten slash in a policy", func(t *testing.T) {
		cli(t, `key_prefix "app" { policy = "read" }`, "acl", "policy", "put", "app", "-").wantResult(t, 1, "app-secrets/")
		cli(t, `key_prefix "app" { policy = "deny" }`, "acl", "policy", "put", "app", "-").wantResult(t, 0)
	})
	t.Run("management without a token", func(t *testing.T) {
		cli(t, `operator = "read"`, "acl", "policy", "put", "public", "-").wantResult(t, 0)
		cli(t, "", "acl", "role", "put", "public", "--policy=public").wantResult(t, 0)
		cli(t, "", "acl", "token", "update", "anonymous", "--role=public").wantResult(t, 0)
		cli(t, "", "acl", "token", "update", "anonymous", "--policy=global-management").wantResult(t, 1, "--allow-wider")
		cli(t, "", "acl", "role", "put", "public", "--policy=global-management").wantResult(t, 1, "--allow-wider")
		cli(t, `acl = "write"`, "acl", "policy", "put", "public", "-").wantResult(t, 1, "--allow-wider")
		cli(t, `acl = "write"`, "acl", "policy", "put", "public", "-", "--allow-wider").wantResult(t, 0)
	})
	t.Run("an import of a set-aside file", func(t *testing.T) {
		const change = `{"revision":7,"op":"put","key":"a","flags":0,"value":"eA=="}`
		cli(t, change, "kv", "import").wantResult(t, 1, "journal recover")
		cli(t, change, "kv", "import", "--force").wantResult(t, 0)
	})
	t.Run("a document with hidden keys", func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "app.env")
		token := "--token=" + tokenFrom(t, "acl", "token", "create", "--read-prefix=app/web/").SecretID
		cli(t, "", "kv", "render", "app/", "-o", file).wantResult(t, 0)
		cli(t, "", "kv", "render", "app/", "-o", file, token).wantError(t, "--partial")
		if text, _ := cutOriginComments(contentsOf(file)); string(text) != "db_host=v\nweb_port=v\n" {
			t.Error("the complete document was replaced")
		}
		cli(t, "", "kv", "render", "app/", "-o", file, token, "--partial").wantResult(t, 0)
		t.Setenv(cliutil.StrictVariable, "")
		cli(t, "", "kv", "render", "app/", token).wantResult(t, 0, "cannot read all keys")
	})
}

func TestPolicyPut_GuardsAMisspelledDenyRule(t *testing.T) {
	startStrictWithACLs(t, "app/a", "app/open/x", "app/secret/pw", "app/shop-1/x")
	put := func(rule string) cliResult {
		return cli(t, `key_prefix "app/" {policy="read"} `+rule+` {policy="deny"}`, "acl", "policy", "put", "team", "-")
	}
	cli(t, `key_prefix "app/" {policy="write"} key_prefix "app/secrets/" {policy="read"}`, "acl", "policy", "put", "team", "-").wantResult(t, 1, "app/secret/pw")
	put(`key "app/secret"`).wantResult(t, 1, "app/secret/pw")
	for _, prefix := range []string{"secret/", "app//secret/", "app/secret/ ", "App/secret/", "app/secrets/", "app/secert/"} {
		put(`key_prefix "`+prefix+`"`).wantResult(t, 1, "app/secret/pw")
	}
	for _, prefix := range []string{"app/secret/", "app/future/", "app/shop-2/", "app/open/secret/"} {
		put(`key_prefix "`+prefix+`"`).wantResult(t, 0)
	}
}
