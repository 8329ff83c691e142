package cli

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

// saveByRename replaces a file as most editors do.
func saveByRename(t *testing.T, path, text string) {
	t.Helper()
	editFile(t, path+"~", text)
	if err := os.Rename(path+"~", path); err != nil {
		t.Fatal(err)
	}
}

func startStrictWithACLs(t *testing.T, keys ...string) {
	t.Helper()
	needExtendedAttributes(t)
	startBootstrapped(t)
	eventually(t, "the mode is recorded", func() bool { return strings.Contains(cli(t, "", "acl", "mode").out, "deny") })
	for _, key := range keys {
		succeed(t, "kv", "put", key, key)
	}
	t.Chdir(t.TempDir())
	t.Setenv(cliutil.StrictVariable, "1")
}

func TestOrigin_SurvivesSavingByRename(t *testing.T) {
	startStrictWithACLs(t, "app/a", "app/b")
	for i := range 50 { // These records exceed the room that a directory has.
		succeedLines(t, fmt.Sprintf("kv render app/ -o %d.yaml", i))
	}
	redirectLine(t, "kv render app/", "redirected.yaml")
	succeedLines(t, "kv render app/ -o f.yaml", "kv put app/b later")
	for _, file := range []string{"redirected.yaml", "f.yaml"} {
		saveByRename(t, file, "a: edited\nb: app/b\n")
		wantLine(t, "kv load "+file+" app/", 1, "never held")
	}
	wantLine(t, "kv load --force f.yaml app/", 0, "2 updated")
	saveByRename(t, "f.yaml", "a: again\nb: again\n")
	wantNoWarning(t, "kv load f.yaml app/")
}

func TestOrigin_PartialRenderSurvivesACopy(t *testing.T) {
	startStrictWithACLs(t, "app/A", "app/B", "app/C")
	token := tokenFrom(t, "acl", "token", "create", "--read-prefix=app/A", "--read-prefix=app/B").SecretID
	for _, format := range []string{"yaml", "env"} {
		editFile(t, "f."+format, succeedLines(t, "kv render --partial app/ --format "+format+" --token "+token))
		wantLine(t, "kv load --prune --yes f."+format+" app/", 1, "partial")
		wantNoWarning(t, "kv load f."+format+" app/")
	}
	t.Setenv(cliutil.StrictVariable, "")
	if out := succeedLines(t, "kv render --partial app/ --token "+token); strings.Contains(out, "#") {
		t.Errorf("the output has a comment outside strict mode: %s", out)
	}
}

func TestOrigin_IncludesTheRootOfTheToken(t *testing.T) {
	startStrictWithACLs(t, "app/k", "b/app/k", "a/app/k")
	a := " --token " + tokenFrom(t, "acl", "token", "create", "--write-prefix=a/", "--root=a/").SecretID
	b := " --token " + tokenFrom(t, "acl", "token", "create", "--write-prefix=b/", "--root=b/").SecretID
	for _, line := range []string{
		"kv export app/ -o f.json", "kv render app/ -o f.yaml", "kv pull app/ d", "kv pull --prune --yes app/ d",
		"kv load f.yaml app/", "kv sync d app/", "kv import f.json", "compare f.json here --prefix app/ --repair a-to-b --yes",
	} {
		wantNoWarning(t, line+a, line+a)
		wantLine(t, line+b, 1, `root prefix "a/"`)
		wantLine(t, line, 1, `root prefix "a/"`)
	}
	if startProcess(t, strings.Fields("kv pull --watch app/ d"+b)...).await("warning: d/k comes from"); !fileEquals("d/k", []byte("a/app/k")) {
		t.Error("the watch has replaced the file of another root")
	}
	for _, line := range []string{"kv import f.json --prefix a/", "send app/ --file f.json --to here/a/app/ --mode repair --yes", "kv sync d a/app/"} {
		wantNoWarning(t, "kv put a/app/k changed", line)
	}
}

func TestMessages_NameTheMistake(t *testing.T) {
	startStrictWithACLs(t, "app/a", "other/a")
	succeedLines(t, "snapshot save f.snap", "sites set shop --read-only --history-age 10m")
	wantLine(t, "kv export app/ -o f.snap", 1, "looks like a snapshot")
	wantLine(t, "kv history app/a --since 2020-01-02T00:00:00Z --until 2020-01-01T00:00:00Z", 1, "--since is later")
	wantLine(t, "sites set shop --history-age 0", 1, "--history-age= --allow-wider")
	wantLine(t, "sites set shop --history-age= --allow-wider", 0, "")
	redirectLine(t, "kv get app/a", "public.yaml")
	if err := os.Chmod("public.yaml", 0o644); err != nil {
		t.Fatal(err)
	}
	if r := succeed(t, "kv", "render", "app/", "-o", "public.yaml", "--force"); !strings.Contains(r.err, "all users") {
		t.Errorf("there is no warning: %+v", r)
	}
	wantNoWarning(t, "kv put app/a 2", "kv render app/ -o public.yaml")
}

func TestOrigin_OfAnExportSurvivesAPipeAndACopy(t *testing.T) {
	startStrictWithACLs(t, "b/app/k", "a/app/k")
	a := "--token=" + tokenFrom(t, "acl", "token", "create", "--write-prefix=a/", "--root=a/").SecretID
	b := "--token=" + tokenFrom(t, "acl", "token", "create", "--write-prefix=b/", "--root=b/").SecretID
	export := succeedLines(t, "kv export app/ "+a)
	editFile(t, "copy", export)
	cli(t, export, "kv", "import", b).wantResult(t, 1, `root prefix "a/"`)
	wantLine(t, "kv import copy "+b, 1, `root prefix "a/"`)
	wantNoWarning(t, "kv put a/app/k changed", "kv import copy "+a)
	t.Setenv(cliutil.StrictVariable, "")
	cli(t, export, "kv", "import", b).wantResult(t, 0, `root prefix "a/"`)
}

func TestOrigin_UnknownIsNotTakenAsSafe(t *testing.T) {
	startStrictWithACLs(t, "app/k")
	const export = `[{"key":"app/k","value":"MQ=="}]`
	editFile(t, "f", export)
	cli(t, export, "kv", "import").wantResult(t, 1, "does not record")
	for _, line := range []string{"kv import f", "send app/ --file f --to here --mode repair --yes", "kv export app/ -o f"} {
		wantLine(t, line, 1, "does not record")
	}
	wantNoWarning(t, "kv import f --prefix new/", "kv import f --allow-foreign", "kv import f")
}

func TestSend_GuardsASnapshotFileUnderARoot(t *testing.T) {
	startStrictWithACLs(t, "cfg/secret", "team/cfg/a")
	succeedLines(t, "snapshot save file")
	t.Setenv("CONSUL_HTTP_TOKEN", tokenFrom(t, "acl", "token", "create", "--root", "team/", "--write-prefix", "team/").SecretID)
	wantLine(t, "send cfg/ --file file --to here", 1, "root prefix")
	succeedLines(t, "send team/cfg/ --file file --to here/cfg/")
}
