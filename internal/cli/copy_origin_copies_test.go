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
		text := regularContents(file)
		if succeedLines(t, "kv put app/A first", "kv render app/ -o "+file); !fileHolds(file, text) {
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
