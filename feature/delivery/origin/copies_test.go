package origin_test

import (
	"os"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestOrigin_StaysOutOfTheFiles(t *testing.T) {
	clitest.StartInDirWithACLs(t, "app/a")
	clitest.Run(t, "", "kv", "render", "--format=env", "app/").WantOutput(t, "a=app/a\n")
	clitest.SucceedLines(t, "kv pull app/ d", "kv put app/a later")
	if entries, err := os.ReadDir("d"); err != nil || len(entries) != 1 {
		t.Errorf("the directory has %v, %v", entries, err)
	}
	if err := os.CopyFS("checkout", os.DirFS("d")); err != nil {
		t.Fatal(err)
	}
	clitest.WantLine(t, "kv sync d app/", 1, "overwrite")
	clitest.WantNoWarning(t, "kv sync checkout app/")
}

func TestOrigin_GuardsNewKeysUnderAnotherRoot(t *testing.T) {
	clitest.StartInDirWithACLs(t, "a/db/password")
	under := func(root string) string {
		return " --token " + clitest.TokenFrom(t, "acl", "token", "create", "--write-prefix="+root, "--root="+root).SecretID
	}
	a, b := under("a/"), under("b/")
	clitest.EditFile(t, "f", clitest.SucceedLines(t, "kv export db/"+a))
	clitest.SucceedLines(t, "kv render db/ -o f.yaml"+a)
	for _, line := range []string{"kv import f", "kv load f.yaml db/", "copy send db/ --file f --to here"} {
		clitest.WantLine(t, line+b, 1, "root prefix")
		clitest.WantNoWarning(t, line+a)
	}
	clitest.WantNoWarning(t, "kv import f --prefix a/", "kv import f --allow expose"+b)
}
