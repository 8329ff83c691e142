package filescmd

import (
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestKVLoad_GuardsKeysThatAnEnvFileHasRenamed(t *testing.T) {
	clitest.StartInDirWithACLs(t, "app/a", "app/open/b", "app/secret/pw")
	clitest.EditFile(t, "rules", `key_prefix "" {policy="read"} key_prefix "app/secret/" {policy="deny"} key_prefix "copy/secret/" {policy="deny"}`)
	clitest.SucceedLines(t, "acl policy put team rules", "kv render app/ -o a.env")
	clitest.WantLine(t, "kv load a.env app/", 1, "--allow expose")
	clitest.WantLine(t, "kv load a.env copy/", 1, "--allow expose")
	clitest.EditFile(t, "open.env", "open_b=1\n")
	clitest.SucceedLines(t, "kv load open.env app/", "kv load a.env copy/ --allow expose")
}

func TestKVLoad_NeedsADialectForReferences(t *testing.T) {
	clitest.StartInDirWithKeys(t, "other")
	clitest.EditFile(t, "a.env", "HOST=db\r\nADDR=${HOST}:\\\r\n")
	clitest.WantLine(t, "kv load a.env app/", 1, "a.env: line 2")
	clitest.WantLine(t, "kv load a.env app/ --dialect bash", 1, "expand or literal")
	clitest.WantLine(t, "kv load a.env app/ --dialect expand --format yaml", 1, "only applies to .env")
	for dialect, want := range map[string]string{"expand": "db:", "literal": `${HOST}:\`} {
		if got := clitest.SucceedLines(t, "kv load a.env app/ --dialect "+dialect, "kv get app/ADDR"); got != want {
			t.Errorf("%s: got %q, want %q", dialect, got, want)
		}
	}
}

func TestKVLoad_KeepsTypesUnderAnEnvFile(t *testing.T) {
	clitest.StartInDirWithKeys(t, "other")
	clitest.EditFile(t, "a.yaml", "debug: true\n")
	clitest.EditFile(t, "a.env", "debug=false\n")
	if got := clitest.SucceedLines(t, "kv load a.yaml app/", "kv load a.env app/", "kv render app/"); got != "debug: false" {
		t.Errorf("got %q", got)
	}
	clitest.WantLine(t, "kv load a.env app/", 0, "no changes")
}
