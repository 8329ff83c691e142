package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

func TestStrict_YesDoesNotConfirmLikelyMistakes(t *testing.T) {
	other, l := newSingleNode(t), newSingleNode(t)
	startNodeWithKeys(t, other)
	startNodeWithKeys(t, l, "old/a")
	file := filepath.Join(t.TempDir(), "old.snap")
	succeed(t, "snapshot", "save", file)
	t.Setenv(cliutil.StrictVariable, "1")
	for _, args := range [][]string{ // the last flag confirms the mistake
		{"snapshot", "restore", file, "--all"},
		{"restore", "--from", file, "--all"},
		{"restore", "--from", file, "--prefix", "app/", "--allow-empty"},
		{"undo", "app/", "--from", file, "--force", "--allow-empty"},
		{"undo", "", "--from", file, "--force", "--all"},
		{"send", "", "--to", other.cfg.HTTP, "--mode", "move", "--all"},
		{"send", "", "--except", "app/secret/", "--allow-unmatched", "--to", other.cfg.HTTP, "--all"},
		{"compare", file, "here", "--prefix", "", "--repair", "a-to-b", "--force", "--all"},
		{"compare", file, "here/", "--repair", "a-to-b", "--force", "--all"},
	} {
		l.request("DELETE", "/v1/kv/old/?recurse", "")
		l.request("PUT", "/v1/kv/app/a", "1")
		last := len(args) - 1
		succeed(t, append(args[:last:last], "--dry-run")...)
		wantOnStderr(t, 1, args[last], append(args[:last:last], "--yes")...)
		cli(t, "", "kv", "list").wantOutput(t, "app/a\n")
		wantOnStderr(t, 0, "", append(args, "--yes")...)
	}
	wantOnStderr(t, 1, "--all", "journal", "recover", t.TempDir(), "--prefix", "", "--yes")
	wantOnStderr(t, 1, "not encrypted", "backup", "set", "--to", t.TempDir(), "--recipient", "", "--yes")
}

func TestStrict_RestoreDoesNotExposeProtectedKeys(t *testing.T) {
	startBootstrapped(t)
	file := filepath.Join(t.TempDir(), "all.snap")
	succeed(t, "snapshot", "save", file)
	startNodeWithKeys(t, newSingleNode(t))
	t.Setenv(cliutil.StrictVariable, "1")
	succeed(t, "snapshot", "restore", file, "--yes") // a cluster without tokens takes the file's mode
	succeed(t, "acl", "mode", "off", "--yes")
	wantOnStderr(t, 1, "--allow-wider", "snapshot", "restore", file, "--yes")
	succeed(t, "snapshot", "restore", file, "--yes", "--allow-wider")
}

func TestExport_NewRunTellsARestoreFromDeletes(t *testing.T) {
	startNodeWithKeys(t, newSingleNode(t), "replaced/old")
	target := os.Getenv("HOLDFAST_HTTP_ADDR")
	startNodeWithKeys(t, newSingleNode(t))
	file := filepath.Join(t.TempDir(), "empty.snap")
	succeed(t, "snapshot", "save", file)
	for id, flag := range map[string]string{"deleted": "--yes", "plain": "--yes", "replaced": "--replace"} {
		succeed(t, "kv", "put", id+"/a", "1")
		succeed(t, "export", id+"/", "--to", "consul://"+target, "--id", id, flag)
		succeed(t, "jobs", "pause", id)
	}
	succeed(t, "kv", "delete", "deleted/a")
	succeed(t, "jobs", "switch", "deleted")
	succeed(t, "snapshot", "restore", file)
	wantOnStderr(t, 1, "nothing was deleted", "jobs", "switch", "plain")
	wantOnStderr(t, 1, "nothing was deleted", "jobs", "switch", "replaced")
	cli(t, "", "kv", "list", "--http-addr", target).wantOutput(t, "plain/a\nreplaced/a\n")
}

func TestRestore_OfAPrefixDoesNotExposeProtectedKeys(t *testing.T) {
	file, backup := filepath.Join(t.TempDir(), "all.snap"), t.TempDir()
	startBootstrapped(t)
	succeed(t, "kv", "put", "app/password", "secret")
	succeed(t, "snapshot", "save", file)
	succeed(t, "backup", "set", "--to", backup)
	t.Setenv(cliutil.StrictVariable, "1")
	succeed(t, "restore", "--from", file, "--prefix", "app/", "--yes")
	startNodeWithKeys(t, newSingleNode(t))
	for _, source := range []string{file, backup} {
		for _, line := range []string{"restore --prefix app/ --yes --from " + source, "undo app/ --yes --from " + file} {
			line += " --allow-foreign"
			t.Setenv(cliutil.StrictVariable, "1")
			wantLine(t, line, 1, "--allow-wider")
			wantLine(t, line+" --allow-wider", 0, "")
			t.Setenv(cliutil.StrictVariable, "")
			wantLine(t, line, 0, "need no token")
		}
	}
}

func TestStrict_CopiesRejectATargetWithAnEmptySegment(t *testing.T) {
	startNodeWithKeys(t, newSingleNode(t), "app/a")
	wantLine(t, "send app/ --to here/lax//", 0, "empty segment")
	t.Setenv(cliutil.StrictVariable, "1")
	for _, line := range []string{
		"send app/ --to here/a//", "mirror app/ --to here/b//", "import --from here/app/ --prefix c// --once",
		"compare here/app/ here/d// --repair a-to-b",
	} {
		wantLine(t, line+" --yes", 1, "empty segment")
		succeed(t, strings.Fields(line+" --yes --allow-empty")...)
	}
}

func TestStrict_SnapshotSaveKeepsTheFileOfAnotherCluster(t *testing.T) {
	t.Setenv(cliutil.StrictVariable, "1")
	file := filepath.Join(t.TempDir(), "home.snap")
	startNodeWithKeys(t, newSingleNode(t), "app/a")
	succeed(t, "snapshot", "save", file)
	succeed(t, "snapshot", "save", file)
	before := cli(t, "", "snapshot", "inspect", file).out
	startNodeWithKeys(t, newSingleNode(t), "other/a")
	wantOnStderr(t, 1, "--force", "snapshot", "save", file, "--yes")
	cli(t, "", "snapshot", "inspect", file).wantOutput(t, before)
	succeed(t, "snapshot", "save", file, "--force")
}
