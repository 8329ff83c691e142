package backup_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestRestore_RemembersThatTheBackupWasEncrypted(t *testing.T) {
	clitest.StartInDirWithACLs(t, "app/k")
	dir := t.TempDir()
	key, backup := filepath.Join(dir, "key"), filepath.Join(dir, "backup")
	token := clitest.TokenFrom(t, "acl", "token", "create", "--policy=global-management").SecretID
	clitest.SucceedLines(t, "backup set --to "+backup+" --recipient "+strings.TrimSpace(clitest.SucceedLines(t, "backup journal keygen "+key)))
	restore := "restore --from " + backup + " --identity-file " + key
	clitest.WantLine(t, restore+" --data-dir new --node n1 --site home", 0, "--to LOCATION --recipient age1")

	t.Setenv("CONSUL_HTTP_TOKEN", "")
	clitest.StartInDirWithACLs(t)
	clitest.SucceedLines(t, restore+" --yes")
	clitest.WantLine(t, "backup set --token "+token+" --to "+filepath.Join(dir, "plain"), 1, "was encrypted")
}
