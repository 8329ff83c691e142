package execcmd

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestExec_PassesTheCurrentTokenToARestartedCommand(t *testing.T) {
	long.Skip(t)
	_, admin := clitest.StartBootstrapped(t)
	file := filepath.Join(t.TempDir(), "token")
	issue := func() (accessor, secret string) {
		token := clitest.TokenFrom(t, "acl", "token", "create", "--read-prefix=app/", "--token", admin)
		if err := os.WriteFile(file, []byte(token.SecretID), 0o600); err != nil {
			t.Fatal(err)
		}
		return token.AccessorID, token.SecretID
	}
	old, secret := issue()
	t.Setenv("CONSUL_HTTP_TOKEN_FILE", file)
	p := clitest.StartExec(t, "--prefix app/ --allow-empty --restart --debounce=0 --pass-token", "sh", "-c", `echo "$V:$HOLDFAST_TOKEN."; exec sleep 600`)
	p.Await(":" + secret + ".")

	_, secret = issue()
	t.Setenv("HOLDFAST_TOKEN", admin)
	clitest.SucceedLines(t, "acl token delete "+old+" --yes", "kv put app/v new")
	p.Await("new:" + secret + ".")
}
