package kvcmd

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestKVWatch_FollowsItsTokenFile(t *testing.T) {
	_, admin := clitest.StartBootstrapped(t)
	file := filepath.Join(t.TempDir(), "token")
	issue := func() (accessor string) {
		token := clitest.TokenFrom(t, "acl", "token", "create", "--read-prefix=w/", "--token", admin)
		if err := os.WriteFile(file, []byte(token.SecretID+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		return token.AccessorID
	}
	old := issue()
	t.Setenv("CONSUL_HTTP_TOKEN_FILE", file)
	p := clitest.StartProcess(t, "kv", "watch", "--init", "w/")
	p.Await("sync")
	issue()
	t.Setenv("HOLDFAST_TOKEN", admin)
	clitest.SucceedLines(t, "acl token delete "+old+" --yes", "kv put w/after 1")
	p.Await("w/after")
}
