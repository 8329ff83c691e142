package cli

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

func TestBackupSet_ReportsWrongKeyAndUnencryptedFiles(t *testing.T) {
	dir := t.TempDir()
	startNodeWithKeys(t, newSingleNode(t), "other")
	right, wrong := filepath.Join(dir, "right"), filepath.Join(dir, "wrong")
	public := strings.TrimSpace(cli(t, "", "journal", "keygen", right).out)
	other := strings.TrimSpace(cli(t, "", "journal", "keygen", wrong).out)
	succeed(t, "backup", "set", "--to", filepath.Join(dir, "plain"))
	wantOnStderr(t, 0, "no new check", "backup", "set")
	wantOnStderr(t, 1, "failed its check", "backup", "set", "--recipient", public, "--identity-file", wrong)

	t.Setenv(cliutil.StrictVariable, "1")
	wantOnStderr(t, 0, "unencrypted files", "backup", "set", "--identity-file", right)
	wantOnStderr(t, 0, "unencrypted files", "backup", "status")
	if r := cli(t, "", "doctor"); !strings.Contains(r.out, "unencrypted files") {
		t.Errorf("doctor printed %s", r.out)
	}
	wantOnStderr(t, 1, "no secret key", "backup", "set", "--recipient", other, "--wait=0")
	wantOnStderr(t, 0, "delete them", "backup", "set", "--to", filepath.Join(dir, "sealed"))
	if r := cli(t, "", "doctor"); strings.Contains(r.out, "unencrypted files") {
		t.Errorf("in a new location, doctor printed %s", r.out)
	}
	wantOnStderr(t, 1, "no secret key", "journal", "--name=j", "--to", filepath.Join(dir, "j"), "--recipient", public, "--identity-file", wrong)
}

func TestBackupSet_ReportsADroppedEarlierKey(t *testing.T) {
	dir := t.TempDir()
	startNodeWithKeys(t, newSingleNode(t), "other")
	old, next := filepath.Join(dir, "old"), filepath.Join(dir, "next")
	keygen := func(file string) string { return strings.TrimSpace(cli(t, "", "journal", "keygen", file).out) }
	wantParts(t, cli(t, "", "backup", "set", "--to", filepath.Join(dir, "backup"), "--recipient", keygen(old), "--identity-file", old), 0, "!earlier")
	cli(t, "", "backup", "set", "--recipient", keygen(next), "--identity-file", next, "--base-every=1s")
	succeed(t, "kv", "put", "k", "v", "--journaled=backup", "--wait=1m")
	r := cli(t, "", "backup", "set")
	for i := 0; i < 20 && r.status != 0; i++ { // The check fails until the new key has a base.
		r = cli(t, "", "backup", "set")
	}
	wantParts(t, r, 0, "earlier points in time")
	wantParts(t, cli(t, "", "doctor"), 1, "earlier points in time")
}
