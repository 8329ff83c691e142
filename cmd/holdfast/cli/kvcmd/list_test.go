package kvcmd

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
)

func TestKVList_SelectsARange(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "a", "e/1", "e/2", "e/3/x", "e/3/y", "f")
	past := clitest.Put(t, "e/4", "Needle")
	clitest.SucceedLines(t, "kv delete e/2", "kv put e/5 needle")
	for flags, want := range map[string]string{
		"--reverse --limit 2":                  "e/5 e/4",
		"--reverse --limit 2 --before e/4":     "e/3/y e/3/x",
		"--after e/1 --before e/4":             "e/3/x e/3/y",
		"--after e/1 --before e/4 --count":     "2",
		"--reverse --separator /":              "e/5 e/4 e/3/ e/1",
		"--reverse --before e/3 --rev " + past: "e/2 e/1",
		"--search needle --reverse":            "e/5 e/4",
		"--search needle --match case":         "e/5",
		"--search x$ --match regexp --in keys": "e/3/x",
		"--search needle --limit 1":            "e/4",
		"--after e/9":                          "",
	} {
		r := clitest.Succeed(t, strings.Fields("kv list e/ "+flags)...)
		if got := strings.Join(strings.Fields(r.Out), " "); got != want {
			t.Errorf("%s: got %q, want %q", flags, got, want)
		}
	}
	var entries []display.Entry
	r := clitest.Succeed(t, "kv", "list", "--long", "--json", "--reverse", "--limit", "1")
	if err := json.Unmarshal([]byte(r.Out), &entries); err != nil || len(entries) != 1 || entries[0].Key != "f" {
		t.Errorf("the last record: %v: %s", err, r.Out)
	}
	clitest.WantLine(t, "kv list --limit 0", 1, "--limit 0")
	clitest.WantLine(t, "kv list --in keys", 1, "add --search")
}

func TestKVList_FailsIfACLsHideAllKeysWhateverTheLimitAndOrder(t *testing.T) {
	clitest.StartInDirWithACLs(t, "e/1")
	clitest.WantNoWarning(t, "kv list none/ --reverse --limit 20", "kv list e/ --after e/1")
	t.Setenv("CONSUL_HTTP_TOKEN", "")
	for _, flags := range []string{"", " --limit 20", " --reverse"} {
		clitest.WantLine(t, "kv list e/"+flags, 1, "no token was given")
	}
}
