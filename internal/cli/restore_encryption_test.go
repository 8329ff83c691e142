package cli

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestRestore_RemembersThatTheBackupWasEncrypted(t *testing.T) {
	startStrictWithACLs(t, "app/k")
	dir := t.TempDir()
	key, backup := filepath.Join(dir, "key"), filepath.Join(dir, "backup")
	token := tokenFrom(t, "acl", "token", "create", "--policy=global-management").SecretID
	succeedLines(t, "backup set --to "+backup+" --recipient "+strings.TrimSpace(succeedLines(t, "journal keygen "+key)))
	restore := "restore --from " + backup + " --identity-file " + key
	wantLine(t, restore+" --data-dir new --node n1 --site home", 0, "--to LOCATION --recipient age1")

	t.Setenv("CONSUL_HTTP_TOKEN", "")
	startStrictWithACLs(t)
	succeedLines(t, restore+" --yes")
	wantLine(t, "backup set --token "+token+" --to "+filepath.Join(dir, "plain"), 1, "was encrypted")
}
