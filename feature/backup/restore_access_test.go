package backup_test

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestRestore_GuardsAccessThatWasRevoked(t *testing.T) {
	clitest.StartBootstrapped(t)
	t.Chdir(clitest.DirWith(t, map[string]string{"wide": `key_prefix "a/" { policy = "read" }`, "narrow": `key_prefix "a/b/" { policy = "read" }`}))
	backup := filepath.Join(t.TempDir(), "backup")
	run := func(lines ...string) {
		for _, line := range lines {
			clitest.Succeed(t, strings.Fields(line)...)
		}
	}
	const flush = "kv put --journaled backup --wait 1m a/b/k "
	run("backup set --to "+backup, flush+"1", "acl policy put team wide", "sites set shop --prefix a/")
	leaked := clitest.TokenFrom(t, "acl", "token", "create", "--policy", "team").AccessorID
	revision := regexp.MustCompile(`index (\d+)`).FindStringSubmatch(clitest.Succeed(t, "snapshot", "save", "s").Out)[1]
	run("acl token delete --yes "+leaked, "acl policy put team narrow", "sites set shop --prefix a/b/", flush+"2")

	wantNamed := func(line string, status int, site bool) {
		t.Helper()
		r := clitest.Run(t, "", strings.Fields(line)...)
		if r.Status != status || !strings.Contains(r.Err, leaked) || !strings.Contains(r.Err, `policy "team"`) || strings.Contains(r.Err, `"shop"`) != site {
			t.Errorf("%s: %+v", line, r)
		}
	}
	earlier, offline := "restore --from "+backup+" --rev "+revision, " --node n1 --site home --data-dir "
	wantNamed(earlier+offline+"d", 1, true)
	if _, err := os.Stat("d"); err == nil {
		t.Error("the rejected restore has written the directory")
	}
	wantNamed(earlier+offline+"d --allow expose", 0, true)
	wantNamed(earlier+" -o file", 0, true)
	clitest.WantNoWarning(t, "restore --from "+backup+offline+"newest")
	wantNamed(earlier+" --dry-run", 1, false) // The cluster keeps its site policy.
	wantNamed(earlier+" --yes", 1, false)
	wantNamed("snapshot restore s --yes", 1, false)

	t.Setenv("CONSUL_HTTP_TOKEN", "")
	clitest.StartBootstrapped(t)
	wantNamed(earlier+" --yes", 1, true)
	if r := clitest.Succeed(t, "restore", "--from", backup, "--dry-run"); strings.Contains(r.Err, "expose") {
		t.Errorf("the newest state revives nothing: %+v", r)
	}
}

func TestJournalRecover_NamesLostRestrictions(t *testing.T) {
	long.Skip(t)
	l, backup, saved := clitest.NewNode(t), t.TempDir(), t.TempDir()
	clitest.StartNodeWithKeys(t, l, "a/k")
	flush := func(value string) {
		clitest.Succeed(t, "kv", "put", "a/k", value, "--journaled", "backup", "--wait", "1m")
	}
	whileStopped := func(from, to string) {
		if err := errors.Join(l.Stop(), os.RemoveAll(to), os.CopyFS(to, os.DirFS(from))); err != nil {
			t.Fatal(err)
		}
		l.Start()
		l.Request("GET", "/v1/kv/a/k?consistent", "")
	}
	clitest.Succeed(t, "backup", "set", "--to", backup)
	flush("2")
	whileStopped(l.Config.DataDir, saved)
	clitest.Succeed(t, "sites", "set", "shop", "--prefix", "a/")
	flush("3")
	whileStopped(saved, l.Config.DataDir)
	clitest.WantOnStderr(t, 0, `site "shop" was restricted`, "backup", "journal", "recover", backup, "--timeline", "1", "--dry-run")
}

func TestRestore_AcceptsASitePolicyThatTheClusterKeeps(t *testing.T) {
	backup := t.TempDir()
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "a/k")
	clitest.Succeed(t, "backup", "set", "--to", backup)
	clitest.Succeed(t, "kv", "put", "a/k", "2", "--journaled", "backup", "--wait", "1m")
	revision := regexp.MustCompile(`index (\d+)`).FindStringSubmatch(clitest.Succeed(t, "snapshot", "save", filepath.Join(t.TempDir(), "s")).Out)[1]
	clitest.Succeed(t, "sites", "set", "shop", "--prefix", "a/")
	clitest.Succeed(t, "kv", "put", "a/k", "3", "--journaled", "backup", "--wait", "1m")
	clitest.WantNoWarning(t, "restore --yes --from "+backup+" --rev "+revision)
}

func TestRestore_GuardsDataOfAClusterThatRequiredTLS(t *testing.T) {
	path, _ := clitest.NewSnapshotFile(t, "tls=required")
	clitest.StartNodeWithKeys(t, clitest.NewNode(t))
	clitest.WantLine(t, "restore --yes --from "+path, 1, "required TLS")
	clitest.WantLine(t, "snapshot restore --yes "+path, 1, "required TLS")
	clitest.WantLine(t, "snapshot restore --yes --allow expose "+path, 0, "restored")
}
