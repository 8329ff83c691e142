package origin_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestOrigin_SurvivesSavingByRename(t *testing.T) {
	long.Skip(t)
	clitest.StartInDirWithACLs(t, "app/a", "app/b")
	for i := range 50 { // These records exceed the room that a directory has.
		clitest.SucceedLines(t, fmt.Sprintf("kv render app/ -o %d.yaml", i))
	}
	clitest.RedirectLine(t, "kv render app/", "redirected.yaml")
	clitest.SucceedLines(t, "kv render app/ -o f.yaml", "kv put app/b later")
	for _, file := range []string{"redirected.yaml", "f.yaml"} {
		clitest.SaveByRename(t, file, strings.Replace(string(clitest.ContentsOf(file)), "app/a", "edited", 1))
		clitest.WantLine(t, "kv load "+file+" app/", 1, "overwrite")
	}
	clitest.WantLine(t, "kv load --allow overwrite f.yaml app/", 0, "2 updated")
	clitest.SaveByRename(t, "f.yaml", strings.Replace(string(clitest.ContentsOf("f.yaml")), "edited", "again", 1))
	clitest.WantNoWarning(t, "kv load f.yaml app/")
}

func TestOrigin_MarksAPartialRender(t *testing.T) {
	clitest.StartInDirWithACLs(t, "app/A", "app/B", "app/C")
	token := clitest.TokenFrom(t, "acl", "token", "create", "--read-prefix=app/A", "--read-prefix=app/B").SecretID
	for _, format := range []string{"yaml", "env"} {
		clitest.SucceedLines(t, "kv render --partial app/ -o f."+format+" --token "+token)
		clitest.WantLine(t, "kv load --prune --yes f."+format+" app/", 1, "mass-delete")
		clitest.WantNoWarning(t, "kv load f."+format+" app/")
	}
}

func TestOrigin_IncludesTheRootOfTheToken(t *testing.T) {
	long.Skip(t)
	clitest.StartInDirWithACLs(t, "app/k", "b/app/k", "a/app/k")
	a := " --token " + clitest.TokenFrom(t, "acl", "token", "create", "--write-prefix=a/", "--root=a/").SecretID
	b := " --token " + clitest.TokenFrom(t, "acl", "token", "create", "--write-prefix=b/", "--root=b/").SecretID
	clitest.WantNoWarning(t, "kv export app/ -o f.json"+b)
	clitest.WantLine(t, "kv export app/ -o f.json"+a, 0, `because it comes from the root prefix "b/"`)
	for _, line := range []string{
		"kv render app/ -o f.yaml", "kv pull app/ d", "kv pull --prune --yes app/ d",
		"kv load f.yaml app/", "kv sync d app/", "kv import f.json", "copy compare f.json here --prefix app/ --repair a-to-b --yes",
	} {
		clitest.WantNoWarning(t, line+a, line+a)
		clitest.WantLine(t, line+b, 1, "mismatch")
		clitest.WantLine(t, line, 1, "mismatch")
	}
	clitest.StartProcess(t, strings.Fields("kv pull --watch app/ d"+b)...).Await("mismatch")
	if !clitest.FileEquals("d/k", []byte("a/app/k")) {
		t.Error("the watch has replaced the file of another root")
	}
	for _, line := range []string{"kv import f.json --prefix a/ --allow overwrite", "copy send app/ --file f.json --to here/a/app/ --mode repair --yes", "kv sync d a/app/"} {
		clitest.WantNoWarning(t, "kv put a/app/k changed", line)
	}
}

func TestMessages_NameTheMistake(t *testing.T) {
	clitest.StartInDirWithACLs(t, "app/a", "other/a")
	clitest.SucceedLines(t, "sites set shop --read-only --history-age 10m")
	clitest.WantLine(t, "kv history app/a --since 2020-01-02T00:00:00Z --until 2020-01-01T00:00:00Z", 1, "--since is later")
	clitest.WantLine(t, "sites set shop --history-age 0", 1, "--history-age= --allow expose")
	clitest.WantLine(t, "sites set shop --history-age= --allow expose", 0, "")
	clitest.RedirectLine(t, "kv get app/a", "public.yaml")
	if err := os.Chmod("public.yaml", 0o644); err != nil {
		t.Fatal(err)
	}
	if r := clitest.Succeed(t, "kv", "render", "app/", "-o", "public.yaml", "--force"); !strings.Contains(r.Err, "all users") {
		t.Errorf("there is no warning: %+v", r)
	}
	clitest.WantNoWarning(t, "kv put app/a 2", "kv render app/ -o public.yaml")
}

func TestOrigin_OfAnExportSurvivesAPipeAndACopy(t *testing.T) {
	clitest.StartInDirWithACLs(t, "b/app/k", "a/app/k")
	a := "--token=" + clitest.TokenFrom(t, "acl", "token", "create", "--write-prefix=a/", "--root=a/").SecretID
	b := "--token=" + clitest.TokenFrom(t, "acl", "token", "create", "--write-prefix=b/", "--root=b/").SecretID
	export := clitest.SucceedLines(t, "kv export app/ "+a)
	clitest.EditFile(t, "copy", export)
	clitest.Run(t, export, "kv", "import", b).WantResult(t, 1, "mismatch")
	clitest.WantLine(t, "kv import copy "+b, 1, "mismatch")
	clitest.WantNoWarning(t, "kv put a/app/k changed", "kv import copy "+a)
}

func TestSend_GuardsASnapshotFileUnderARoot(t *testing.T) {
	clitest.StartInDirWithACLs(t, "cfg/secret", "team/cfg/a")
	clitest.SucceedLines(t, "snapshot save file")
	t.Setenv("CONSUL_HTTP_TOKEN", clitest.TokenFrom(t, "acl", "token", "create", "--root", "team/", "--write-prefix", "team/").SecretID)
	clitest.WantLine(t, "copy send cfg/ --file file --to here", 1, "root prefix")
	clitest.SucceedLines(t, "copy send team/cfg/ --file file --to here/cfg/")
}
