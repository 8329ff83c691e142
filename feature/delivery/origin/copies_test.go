package origin_test

import (
	"os"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestOrigin_CopiedDocumentKeepsLaterWrites(t *testing.T) {
	clitest.StartStrictWithACLs(t, "app/A", "app/B", "app/C")
	for _, file := range []string{"f.yaml", "f.env"} {
		clitest.SucceedLines(t, "kv put app/A first", "kv render app/ -o "+file)
		text := clitest.ContentsOf(file)
		clitest.SucceedLines(t, "kv put app/A first", "kv render app/ -o "+file)
		if !clitest.FileEquals(file, text) {
			t.Errorf("%s was rewritten although no value has changed", file)
		}
		for _, edit := range []string{"second", "third"} {
			clitest.EditFile(t, "copy"+file, strings.Replace(string(text), "first", edit, 1))
			clitest.WantNoWarning(t, "kv load copy"+file+" app/")
		}
		clitest.SucceedLines(t, "kv render app/ -o "+file)
		for _, stale := range []string{"stale" + file, file} {
			clitest.EditFile(t, stale, string(text))
			clitest.WantLine(t, "kv load "+stale+" app/", 1, "overwrite")
		}
	}
}

func TestKVLoad_GuardsRenderedYAMLThatEndsBetweenLines(t *testing.T) {
	clitest.StartStrictWithACLs(t, "app/a", "app/b", "app/c")
	text, _, _ := strings.Cut(clitest.SucceedLines(t, "kv render app/"), "c: ")
	clitest.EditFile(t, "f.yaml", text)
	clitest.WantGuarded(t, "kv load --prune --yes f.yaml app/", "mass-delete")
}

func TestOrigin_SurvivesACopyOfADirectory(t *testing.T) {
	clitest.StartStrictWithACLs(t, "app/a", "app/b", "app/c")
	token := clitest.TokenFrom(t, "acl", "token", "create", "--read-prefix=app/a", "--read-prefix=app/b").SecretID
	clitest.SucceedLines(t, "kv pull app/ from/whole", "kv pull --partial app/ from/part --token "+token, "kv put app/later 1")
	if err := os.CopyFS("to", os.DirFS("from")); err != nil {
		t.Fatal(err)
	}
	clitest.WantLine(t, "kv sync --prune --yes to/part app/", 1, "mass-delete")
	for _, edit := range []string{"1", "2"} {
		clitest.WantLine(t, "kv sync --prune --yes to/whole app/", 1, "overwrite")
		clitest.EditFile(t, "to/whole/a", edit)
		clitest.WantLine(t, "kv sync --hidden to/whole app/", 0, "0 created, 1 updated")
	}
}

func TestOrigin_GuardsNewKeysUnderAnotherRoot(t *testing.T) {
	clitest.StartStrictWithACLs(t, "a/db/password")
	under := func(root string) string {
		return " --token " + clitest.TokenFrom(t, "acl", "token", "create", "--write-prefix="+root, "--root="+root).SecretID
	}
	a, b := under("a/"), under("b/")
	clitest.EditFile(t, "f", clitest.SucceedLines(t, "kv export db/"+a))
	clitest.EditFile(t, "f.yaml", clitest.SucceedLines(t, "kv render db/"+a))
	for _, line := range []string{"kv import f", "kv load f.yaml db/", "send db/ --file f --to here"} {
		clitest.WantLine(t, line+b, 1, "root prefix")
		clitest.WantNoWarning(t, line+a)
	}
	clitest.WantNoWarning(t, "kv import f --prefix a/", "kv import f --allow-wider"+b)
}
