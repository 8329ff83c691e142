package cli

import (
	"os"
	"strings"
	"testing"
)

func TestOrigin_CopiedDocumentKeepsLaterWrites(t *testing.T) {
	startStrictWithACLs(t, "app/A", "app/B", "app/C")
	for _, file := range []string{"f.yaml", "f.env"} {
		succeedLines(t, "kv put app/A first", "kv render app/ -o "+file)
		text := contentsOf(file)
		if succeedLines(t, "kv put app/A first", "kv render app/ -o "+file); !fileEquals(file, text) {
			t.Errorf("%s was rewritten although no value has changed", file)
		}
		for _, edit := range []string{"second", "third"} {
			editFile(t, "copy"+file, strings.Replace(string(text), "first", edit, 1))
			wantNoWarning(t, "kv load copy"+file+" app/")
		}
		succeedLines(t, "kv render app/ -o "+file)
		for _, stale := range []string{"stale" + file, file} {
			editFile(t, stale, string(text))
			wantLine(t, "kv load "+stale+" app/", 1, "never held")
		}
	}
}

func TestKVLoad_GuardsRenderedYAMLThatEndsBetweenLines(t *testing.T) {
	startStrictWithACLs(t, "app/a", "app/b", "app/c")
	text, _, _ := strings.Cut(succeedLines(t, "kv render app/"), "c: ")
	editFile(t, "f.yaml", text)
	wantGuarded(t, "kv load --prune --yes f.yaml app/", "truncated")
}

func TestOrigin_SurvivesACopyOfADirectory(t *testing.T) {
	startStrictWithACLs(t, "app/a", "app/b", "app/c")
	token := tokenFrom(t, "acl", "token", "create", "--read-prefix=app/a", "--read-prefix=app/b").SecretID
	succeedLines(t, "kv pull app/ from/whole", "kv pull --partial app/ from/part --token "+token, "kv put app/later 1")
	if err := os.CopyFS("to", os.DirFS("from")); err != nil {
		t.Fatal(err)
	}
	wantLine(t, "kv sync --prune --yes to/part app/", 1, "could not read all keys")
	for _, edit := range []string{"1", "2"} {
		wantLine(t, "kv sync --prune --yes to/whole app/", 1, "never held")
		editFile(t, "to/whole/a", edit)
		wantLine(t, "kv sync --hidden to/whole app/", 0, "0 created, 1 updated")
	}
}

func TestKVLoad_WarnsOfAnOutdatedCopyWithoutOrigin(t *testing.T) {
	startStrictWithACLs(t, "app/a", "app/b", "app/c")
	text := succeedLines(t, "kv render app/ --format json")
	for _, key := range []string{"app/a", "app/new"} {
		succeedLines(t, "kv put "+key+" later")
		cli(t, text, "kv", "load", "--format=json", "--prune", "--yes", "-", "app/").wantResult(t, 0, "may be an outdated copy")
	}
	editFile(t, "edited.json", `{"a":"edited","c":"app/c","d":"added"}`)
	wantNoWarning(t, "kv load --prune --yes edited.json app/")
}

func TestOrigin_GuardsNewKeysUnderAnotherRoot(t *testing.T) {
	startStrictWithACLs(t, "a/db/password")
	under := func(root string) string {
		return " --token " + tokenFrom(t, "acl", "token", "create", "--write-prefix="+root, "--root="+root).SecretID
	}
	a, b := under("a/"), under("b/")
	editFile(t, "f", succeedLines(t, "kv export db/"+a))
	editFile(t, "f.yaml", succeedLines(t, "kv render db/"+a))
	for _, line := range []string{"kv import f", "kv load f.yaml db/", "send db/ --file f --to here"} {
		wantLine(t, line+b, 1, "--allow-wider")
		wantNoWarning(t, line+a)
	}
	wantNoWarning(t, "kv import f --prefix a/", "kv import f --allow-wider"+b)
}
