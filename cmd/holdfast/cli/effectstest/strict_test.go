package effectstest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestStrict_YesDoesNotConfirmLikelyMistakes(t *testing.T) {
	other, l := clitest.NewNode(t), clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, other)
	clitest.StartNodeWithKeys(t, l, "old/a")
	file := filepath.Join(t.TempDir(), "old.snap")
	clitest.Succeed(t, "snapshot", "save", file)
	t.Setenv(cliutil.StrictVariable, "1")
	for _, args := range [][]string{ // the last flag confirms the mistake
		{"snapshot", "restore", file, "--all"},
		{"restore", "--from", file, "--all"},
		{"restore", "--from", file, "--prefix", "app/", "--allow-empty"},
		{"undo", "app/", "--from", file, "--force", "--allow-empty"},
		{"undo", "", "--from", file, "--force", "--all"},
		{"send", "", "--to", other.Config.HTTP, "--mode", "move", "--all"},
		{"send", "", "--except", "app/secret/", "--allow-unmatched", "--to", other.Config.HTTP, "--all"},
		{"compare", file, "here", "--prefix", "", "--repair", "a-to-b", "--force", "--all"},
		{"compare", file, "here/", "--repair", "a-to-b", "--force", "--all"},
	} {
		l.Request("DELETE", "/v1/kv/old/?recurse", "")
		l.Request("PUT", "/v1/kv/app/a", "1")
		last := len(args) - 1
		clitest.Succeed(t, append(args[:last:last], "--dry-run")...)
		want := args[last]
		if args[0] == "snapshot" || args[0] == "restore" || want == "--allow-empty" {
			want = "--allow mass-delete"
		}
		clitest.WantOnStderr(t, 1, want, append(args[:last:last], "--yes")...)
		clitest.Run(t, "", "kv", "list").WantOutput(t, "app/a\n")
		clitest.WantOnStderr(t, 0, "", append(args, "--yes")...)
	}
	clitest.WantOnStderr(t, 1, "--all", "journal", "recover", t.TempDir(), "--prefix", "", "--yes")
	clitest.WantOnStderr(t, 1, "not encrypted", "backup", "set", "--to", t.TempDir(), "--recipient", "", "--yes")
}

func TestStrict_RestoreDoesNotExposeProtectedKeys(t *testing.T) {
	clitest.StartBootstrapped(t)
	file := filepath.Join(t.TempDir(), "all.snap")
	clitest.Succeed(t, "snapshot", "save", file)
	clitest.StartNodeWithKeys(t, clitest.NewNode(t))
	t.Setenv(cliutil.StrictVariable, "1")
	clitest.Succeed(t, "snapshot", "restore", file, "--yes") // a cluster without tokens takes the file's mode
	clitest.Succeed(t, "acl", "mode", "off", "--yes")
	clitest.WantOnStderr(t, 1, "expose", "snapshot", "restore", file, "--yes")
	clitest.Succeed(t, "snapshot", "restore", file, "--yes", "--allow-wider")
}

func TestExport_NewRunTellsARestoreFromDeletes(t *testing.T) {
	long.Skip(t)
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "replaced/old")
	target := os.Getenv("HOLDFAST_HTTP_ADDR")
	clitest.StartNodeWithKeys(t, clitest.NewNode(t))
	file := filepath.Join(t.TempDir(), "empty.snap")
	clitest.Succeed(t, "snapshot", "save", file)
	for id, flag := range map[string]string{"deleted": "--yes", "plain": "--yes", "replaced": "--replace"} {
		clitest.Succeed(t, "kv", "put", id+"/a", "1")
		clitest.Succeed(t, "export", id+"/", "--to", "consul://"+target, "--id", id, flag)
		clitest.Succeed(t, "jobs", "pause", id)
	}
	clitest.Succeed(t, "kv", "delete", "deleted/a")
	clitest.Succeed(t, "jobs", "switch", "deleted")
	clitest.Succeed(t, "snapshot", "restore", file)
	clitest.WantOnStderr(t, 1, "nothing was deleted", "jobs", "switch", "plain")
	clitest.WantOnStderr(t, 1, "nothing was deleted", "jobs", "switch", "replaced")
	clitest.Run(t, "", "kv", "list", "--http-addr", target).WantOutput(t, "plain/a\nreplaced/a\n")
}

func TestRestore_OfAPrefixDoesNotExposeProtectedKeys(t *testing.T) {
	file, backup := filepath.Join(t.TempDir(), "all.snap"), t.TempDir()
	clitest.StartBootstrapped(t)
	clitest.Succeed(t, "kv", "put", "app/password", "secret")
	clitest.Succeed(t, "snapshot", "save", file)
	clitest.Succeed(t, "backup", "set", "--to", backup)
	t.Setenv(cliutil.StrictVariable, "1")
	clitest.Succeed(t, "restore", "--from", file, "--prefix", "app/", "--yes")
	clitest.StartNodeWithKeys(t, clitest.NewNode(t))
	for _, source := range []string{file, backup} {
		for _, line := range []string{"restore --prefix app/ --yes --from " + source, "undo app/ --yes --from " + file} {
			line += " --allow-foreign"
			clitest.SucceedLines(t, "kv delete --recurse --yes app/")
			t.Setenv(cliutil.StrictVariable, "1")
			clitest.WantLine(t, line, 1, "expose")
			clitest.WantLine(t, line+" --allow-wider", 0, "")
			t.Setenv(cliutil.StrictVariable, "")
			clitest.SucceedLines(t, "kv delete --recurse --yes app/")
			clitest.WantLine(t, line, 0, "need no token")
		}
	}
}

func TestStrict_SnapshotSaveKeepsTheFileOfAnotherCluster(t *testing.T) {
	t.Setenv(cliutil.StrictVariable, "1")
	file := filepath.Join(t.TempDir(), "home.snap")
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a")
	clitest.Succeed(t, "snapshot", "save", file)
	clitest.Succeed(t, "snapshot", "save", file)
	before := clitest.Run(t, "", "snapshot", "inspect", file).Out
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "other/a")
	clitest.WantOnStderr(t, 1, "mismatch", "snapshot", "save", file, "--yes")
	clitest.Run(t, "", "snapshot", "inspect", file).WantOutput(t, before)
	clitest.Succeed(t, "snapshot", "save", file, "--force")
}
