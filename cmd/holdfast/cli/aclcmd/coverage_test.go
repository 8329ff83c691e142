package aclcmd

import (
	"path/filepath"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestCommands_CheckWhatAPrefixOrTokenCovers(t *testing.T) {
	long.Skip(t)
	l := clitest.StartWithACL(t, "--bootstrap-expect=1")
	l.Request("GET", "/readyz", "")
	l.WaitMember()
	t.Setenv("CONSUL_HTTP_TOKEN", clitest.TokenFrom(t, "acl", "bootstrap").SecretID)
	for _, key := range []string{"app/db/host", "app/web/port", "app-secrets/key"} {
		clitest.Run(t, "", "kv", "put", key, "v").WantResult(t, 0)
	}

	t.Run("a forgotten slash", func(t *testing.T) {
		clitest.Run(t, "", "sites", "set", "a-*", "--prefix=app").WantResult(t, 1, "app-secrets/key")
		clitest.Run(t, "", "sites", "set", "b-*", "--write-prefix=app").WantResult(t, 1, "app-secrets/key")
		clitest.Run(t, "", "sites", "set", "a-*", "--prefix=app", "--allow=expose").WantResult(t, 0)
		clitest.Run(t, "", "sites", "set", "a-*", "--prefix=app", "--read-only").WantResult(t, 0)
		clitest.Run(t, "", "sites", "set", "c-*", "--prefix=app/db").WantResult(t, 0)
	})
	t.Run("a forgotten slash in a move or a restore", func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "all.snap")
		clitest.Run(t, "", "kv", "put", "db/a", "v").WantResult(t, 0)
		clitest.Run(t, "", "snapshot", "save", file).WantResult(t, 0)
		clitest.Run(t, "", "kv", "put", "db2/a", "v").WantResult(t, 0)
		clitest.Run(t, "", "copy", "send", "db", "--to=here/copy", "--mode=move", "--yes").WantResult(t, 1, "also matches")
		clitest.Run(t, "", "kv", "delete", "db/a").WantResult(t, 0)
		clitest.Run(t, "", "copy", "compare", file, "here", "--prefix=db", "--repair=a-to-b", "--yes").WantResult(t, 1, "db2/a")
		clitest.Run(t, "", "restore", "--from", file, "--prefix=db", "--yes").WantResult(t, 1, "also matches")
		clitest.Run(t, "", "kv", "get", "db2/a").WantResult(t, 0)
		clitest.Run(t, "", "restore", "--from", file, "--prefix=db", "--yes", "--all").WantResult(t, 0)
	})
	t.Run("a forgotten slash in a policy", func(t *testing.T) {
		clitest.Run(t, `key_prefix "app" { policy = "read" }`, "acl", "policy", "put", "app", "-").WantResult(t, 1, "app-secrets/")
		clitest.Run(t, `key_prefix "app" { policy = "deny" }`, "acl", "policy", "put", "app", "-").WantResult(t, 0)
	})
	t.Run("management without a token", func(t *testing.T) {
		clitest.Run(t, `operator = "read"`, "acl", "policy", "put", "public", "-").WantResult(t, 0)
		clitest.Run(t, "", "acl", "role", "put", "public", "--policy=public").WantResult(t, 0)
		clitest.Run(t, "", "acl", "token", "update", "anonymous", "--role=public").WantResult(t, 0)
		clitest.Run(t, "", "acl", "token", "update", "anonymous", "--policy=global-management").WantResult(t, 1, "--allow expose")
		clitest.Run(t, "", "acl", "role", "put", "public", "--policy=global-management").WantResult(t, 1, "--allow expose")
		clitest.Run(t, `acl = "write"`, "acl", "policy", "put", "public", "-").WantResult(t, 1, "--allow expose")
		clitest.Run(t, `acl = "write"`, "acl", "policy", "put", "public", "-", "--allow=expose").WantResult(t, 0)
	})
	t.Run("an import of a set-aside file", func(t *testing.T) {
		const change = `{"revision":7,"op":"put","key":"a","flags":0,"value":"eA=="}`
		clitest.Run(t, change, "kv", "import").WantResult(t, 1, "journal recover")
		clitest.Run(t, change, "kv", "import", "--allow=overwrite").WantResult(t, 0)
	})
	t.Run("a document with hidden keys", func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "app.env")
		token := "--token=" + clitest.TokenFrom(t, "acl", "token", "create", "--read-prefix=app/web/").SecretID
		clitest.Run(t, "", "kv", "render", "app/", "-o", file).WantResult(t, 0)
		clitest.Run(t, "", "kv", "render", "app/", "-o", file, token).WantError(t, "--partial")
		if text := clitest.ContentsOf(file); string(text) != "db_host=v\nweb_port=v\n" {
			t.Error("the complete document was replaced")
		}
		clitest.Run(t, "", "kv", "render", "app/", "-o", file, token, "--partial").WantResult(t, 0)
	})
}
