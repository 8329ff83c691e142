package cli

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

func TestRestore_GuardsAccessThatWasRevoked(t *testing.T) {
	startBootstrapped(t)
	t.Chdir(dirWith(t, map[string]string{"wide": `key_prefix "a/" { policy = "read" }`, "narrow": `key_prefix "a/b/" { policy = "read" }`}))
	backup := filepath.Join(t.TempDir(), "backup")
	run := func(lines ...string) {
		for _, line := range lines {
			succeed(t, strings.Fields(line)...)
		}
	}
	const flush = "kv put --journaled backup --wait 1m a/b/k "
	run("backup set --to "+backup, flush+"1", "acl policy put team wide", "sites set shop --prefix a/")
	leaked := tokenFrom(t, "acl", "token", "create", "--policy", "team").AccessorID
	revision := regexp.MustCompile(`index (\d+)`).FindStringSubmatch(succeed(t, "snapshot", "save", "s").out)[1]
	run("acl token delete --yes "+leaked, "acl policy put team narrow", "sites set shop --prefix a/b/", flush+"2")

	t.Setenv(cliutil.StrictVariable, "1")
	wantNamed := func(line string, status int, site bool) {
		t.Helper()
		r := cli(t, "", strings.Fields(line)...)
		if r.status != status || !strings.Contains(r.err, leaked) || !strings.Contains(r.err, `policy "team"`) || strings.Contains(r.err, `"shop"`) != site {
			t.Errorf("%s: %+v", line, r)
		}
	}
	earlier, offline := "restore --from "+backup+" --rev "+revision, " --node n1 --site home --data-dir "
	wantNamed(earlier+offline+"d", 1, true)
	if _, err := os.Stat("d"); err == nil {
		t.Error("the rejected restore has written the directory")
	}
	wantNamed(earlier+offline+"d --allow-wider", 0, true)
	wantNamed(earlier+" -o file", 0, true)
	wantNoWarning(t, "restore --from "+backup+offline+"newest")
	wantNamed(earlier+" --dry-run", 0, false) // The cluster keeps its site policy.
	wantNamed(earlier+" --yes", 1, false)
	wantNamed("snapshot restore s --yes", 1, false)

	t.Setenv("CONSUL_HTTP_TOKEN", "")
	t.Setenv(cliutil.StrictVariable, "")
	startBootstrapped(t)
	t.Setenv(cliutil.StrictVariable, "1")
	wantNamed(earlier+" --yes", 1, true)
	if r := succeed(t, "restore", "--from", backup, "--dry-run"); strings.Contains(r.err, "--allow-wider") {
		t.Errorf("the newest state revives nothing: %+v", r)
	}
}

func TestJournalRecover_NamesLostRestrictions(t *testing.T) {
	l, backup, saved := newSingleNode(t), t.TempDir(), t.TempDir()
	startNodeWithKeys(t, l, "a/k")
	flush := func(value string) { succeed(t, "kv", "put", "a/k", value, "--journaled", "backup", "--wait", "1m") }
	whileStopped := func(from, to string) {
		if err := errors.Join(l.stop(), os.RemoveAll(to), os.CopyFS(to, os.DirFS(from))); err != nil {
			t.Fatal(err)
		}
		l.start()
		l.request("GET", "/v1/kv/a/k?consistent", "")
	}
	succeed(t, "backup", "set", "--to", backup)
	flush("2")
	whileStopped(l.cfg.DataDir, saved)
	succeed(t, "sites", "set", "shop", "--prefix", "a/")
	flush("3")
	whileStopped(saved, l.cfg.DataDir)
	wantOnStderr(t, 0, `site "shop" was restricted`, "journal", "recover", backup, "--timeline", "1", "--dry-run")
}

func TestRestore_AcceptsASitePolicyThatTheClusterKeeps(t *testing.T) {
	backup := t.TempDir()
	startNodeWithKeys(t, newSingleNode(t), "a/k")
	succeed(t, "backup", "set", "--to", backup)
	succeed(t, "kv", "put", "a/k", "2", "--journaled", "backup", "--wait", "1m")
	revision := regexp.MustCompile(`index (\d+)`).FindStringSubmatch(succeed(t, "snapshot", "save", filepath.Join(t.TempDir(), "s")).out)[1]
	succeed(t, "sites", "set", "shop", "--prefix", "a/")
	succeed(t, "kv", "put", "a/k", "3", "--journaled", "backup", "--wait", "1m")
	wantNoWarning(t, "restore --yes --from "+backup+" --rev "+revision)
}

func TestRestrictionsSince_CoversLabelsLockoutsAndJoinTokens(t *testing.T) {
	const policy = `{"Site":"kind=shop","ReadOnly":true}`
	earlier, later := settingValues{"sites/policy/p": policy}, settingValues{
		"sites/policy/p": policy, "sites/labels/east": `{"kind":"shop"}`,
		"sites/lockout/west": `{"Site":"west"}`, "sites/join/j": `{"ID":"j","Revoked":true}`,
	}
	if got := later.restrictionsSince(earlier); len(got) != 3 {
		t.Errorf("got %q", got)
	}
	if got := earlier.restrictionsSince(later); len(got) != 0 {
		t.Errorf("lifted restrictions are reported: %q", got)
	}
}

func TestRestore_GuardsDataOfAClusterThatRequiredTLS(t *testing.T) {
	path, _ := newSnapshotFile(t, "tls=required")
	startNodeWithKeys(t, newSingleNode(t))
	t.Setenv(cliutil.StrictVariable, "1")
	wantLine(t, "restore --yes --from "+path, 1, "required TLS")
	wantLine(t, "snapshot restore --yes "+path, 1, "required TLS")
	wantLine(t, "snapshot restore --yes --allow-wider "+path, 0, "restored")
}
