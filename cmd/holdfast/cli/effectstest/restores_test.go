package effectstest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestSnapshotRestore_DoesNotExposeProtectedKeys(t *testing.T) {
	clitest.StartBootstrapped(t)
	file := filepath.Join(t.TempDir(), "all.snap")
	clitest.Succeed(t, "snapshot", "save", file)
	clitest.StartNodeWithKeys(t, clitest.NewNode(t))
	clitest.Succeed(t, "snapshot", "restore", file, "--yes") // a cluster without tokens takes the file's mode
	clitest.Succeed(t, "acl", "mode", "off", "--yes")
	clitest.WantOnStderr(t, 1, "expose", "snapshot", "restore", file, "--yes")
	clitest.Succeed(t, "snapshot", "restore", file, "--yes", "--allow=expose")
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
		clitest.Succeed(t, "migrate", "to", "consul://"+target, id+"/", "--id", id, flag, "--allow=mass-delete")
		clitest.Succeed(t, "copy", "jobs", "pause", id)
	}
	clitest.Succeed(t, "kv", "delete", "deleted/a")
	clitest.Succeed(t, "copy", "jobs", "switch", "deleted")
	clitest.Succeed(t, "snapshot", "restore", file, "--yes", "--allow=mass-delete")
	clitest.WantOnStderr(t, 1, "nothing was deleted", "copy", "jobs", "switch", "plain")
	clitest.WantOnStderr(t, 1, "nothing was deleted", "copy", "jobs", "switch", "replaced")
	clitest.Run(t, "", "kv", "list", "--http-addr", target).WantOutput(t, "plain/a\nreplaced/a\n")
}

func TestRestore_OfAPrefixDoesNotExposeProtectedKeys(t *testing.T) {
	long.Skip(t)
	file, backup := filepath.Join(t.TempDir(), "all.snap"), t.TempDir()
	clitest.StartBootstrapped(t)
	clitest.Succeed(t, "kv", "put", "app/password", "secret")
	clitest.Succeed(t, "snapshot", "save", file)
	clitest.Succeed(t, "backup", "set", "--to", backup)
	clitest.Succeed(t, "restore", "--from", file, "--prefix", "app/", "--yes")
	clitest.StartNodeWithKeys(t, clitest.NewNode(t))
	for _, source := range []string{file, backup} {
		for _, line := range []string{"restore --prefix app/ --yes --from " + source, "undo app/ --yes --from " + file} {
			line += " --allow mismatch"
			clitest.SucceedLines(t, "kv delete --recurse --yes app/")
			clitest.WantLine(t, line, 1, "expose")
			clitest.WantLine(t, line+" --allow expose", 0, "")
		}
	}
}
