package backup_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestBackupSet_ReportsWrongKeyAndUnencryptedFiles(t *testing.T) {
	long.Skip(t)
	dir := t.TempDir()
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "other")
	right, wrong := filepath.Join(dir, "right"), filepath.Join(dir, "wrong")
	public := strings.TrimSpace(clitest.Run(t, "", "backup", "journal", "keygen", right).Out)
	other := strings.TrimSpace(clitest.Run(t, "", "backup", "journal", "keygen", wrong).Out)
	clitest.Succeed(t, "backup", "set", "--to", filepath.Join(dir, "plain"))
	clitest.WantOnStderr(t, 0, "no new check", "backup", "set")
	clitest.WantOnStderr(t, 1, "failed its check", "backup", "set", "--recipient", public, "--identity-file", wrong, "--allow", "weaken-backup")
	clitest.WantOnStderr(t, 0, "unencrypted files", "backup", "set", "--identity-file", right)
	clitest.WantOnStderr(t, 0, "unencrypted files", "backup", "status")
	if r := clitest.Run(t, "", "doctor"); !strings.Contains(r.Out, "backup_unencrypted") {
		t.Errorf("doctor printed %s", r.Out)
	}
	clitest.WantOnStderr(t, 1, "no secret key", "backup", "set", "--recipient", other, "--wait=0")
	clitest.WantOnStderr(t, 0, "delete them", "backup", "set", "--to", filepath.Join(dir, "sealed"))
	if r := clitest.Run(t, "", "doctor"); strings.Contains(r.Out, "backup_unencrypted") {
		t.Errorf("in a new location, doctor printed %s", r.Out)
	}
	clitest.WantOnStderr(t, 1, "no secret key", "backup", "journal", "--name=j", "--to", filepath.Join(dir, "j"), "--recipient", public, "--identity-file", wrong)
}

func TestBackupSet_ReportsADroppedEarlierKey(t *testing.T) {
	long.Skip(t)
	dir := t.TempDir()
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "other")
	old, next := filepath.Join(dir, "old"), filepath.Join(dir, "next")
	keygen := func(file string) string {
		return strings.TrimSpace(clitest.Run(t, "", "backup", "journal", "keygen", file).Out)
	}
	clitest.WantParts(t, clitest.Run(t, "", "backup", "set", "--to", filepath.Join(dir, "backup"), "--recipient", keygen(old), "--identity-file", old), 0, "!earlier")
	clitest.Run(t, "", "backup", "set", "--recipient", keygen(next), "--identity-file", next, "--base-every=1s")
	clitest.Succeed(t, "kv", "put", "k", "v", "--journaled=backup", "--wait=1m")
	r := clitest.Run(t, "", "backup", "set")
	for i := 0; i < 20 && r.Status != 0; i++ { // The check fails until the new key has a base.
		r = clitest.Run(t, "", "backup", "set")
	}
	clitest.WantParts(t, r, 0, "earlier points in time")
	clitest.WantParts(t, clitest.Run(t, "", "doctor"), 1, "backup_key_missing")
}
