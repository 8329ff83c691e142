package effectstest

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// TestCoverage_GuardsEveryCommandThatDeletes crosses each kind of source that lacks keys with each command that
// deletes the keys which its source lacks. Add new sources, commands and ways to select keys here.
func TestCoverage_GuardsEveryCommandThatDeletes(t *testing.T) {
	long.Skip(t)
	const keys = "m/in/a m/in/b m/in/c m/z/x"
	t.Chdir(clitest.DirWith(t, map[string]string{"keys": strings.ReplaceAll(keys, " ", "\n"), "covered": "m/in/a", "empty.json": "[]"}))
	empty, except, narrow, owner := clitest.NewNode(t), clitest.NewNode(t), clitest.NewNode(t), clitest.NewNode(t)
	for _, l := range []*clitest.Node{empty, except, narrow} {
		clitest.StartNodeWithKeys(t, l)
	}
	clitest.StartNodeWithKeys(t, owner, strings.Fields(keys)...)
	expand := strings.NewReplacer("EMPTY", empty.Config.HTTP, "EXCEPT", except.Config.HTTP, "NARROW", narrow.Config.HTTP, "OWNER", owner.Config.HTTP,
		"BACKUP", filepath.Join(filepath.Dir(except.Config.DataDir), "backup")).Replace
	for _, line := range []string{
		"copy mirror m/ --except m/z/ --to http://EXCEPT", "copy mirror m/in/ --to http://NARROW",
		"snapshot save empty.snap --http-addr EMPTY", "snapshot save except.snap --http-addr EXCEPT", "snapshot save narrow.snap --http-addr NARROW",
		"snapshot save full.snap", "restore --from full.snap --prefix m/in/ -o prefix.snap", "restore --from except.snap --prefix m/ -o derived.snap",
		"kv export m/in/ -o prefix.json", "kv export m/ -o except.json --http-addr EXCEPT", "copy send m/ --to here/copy/",
		"backup set --to BACKUP --http-addr EXCEPT", // after the files, which would otherwise meet the guard for later writes first
	} {
		clitest.Succeed(t, strings.Fields(expand(line))...)
	}
	records := strings.SplitAfter(clitest.Succeed(t, "kv", "export", "m/", "--format", "ndjson").Out, "\n")
	if err := os.WriteFile("cut.json", []byte(strings.Join(records[:3], "")), 0o600); err != nil {
		t.Fatal(err)
	}
	live := []string{
		"copy send m/ --http-addr SOURCE --to http://OWNER --mode repair",
		"copy send m/ --http-addr SOURCE --to http://OWNER --mode repair --keys keys", "copy compare http://SOURCE here --prefix m/ --repair a-to-b",
		"copy mirror m/ --http-addr SOURCE --to http://OWNER/copy/ --replace", "migrate from http://SOURCE/m/ --prefix m/ --once --mode repair",
	}
	file := []string{
		"copy send m/ --file SOURCE --to here --mode repair", "copy send m/ --file SOURCE --to here --mode repair --keys keys",
		"copy compare SOURCE here --prefix m/ --repair a-to-b", "copy compare here SOURCE --prefix m/ --repair b-to-a",
		"migrate from SOURCE --from-prefix m/ --prefix m/ --mode repair",
	}
	backup := []string{"restore --from SOURCE --prefix m/", "undo m/ --from SOURCE --force", "restore --from SOURCE"}
	snapshot := slices.Concat(file, backup, []string{"snapshot restore SOURCE"})
	const mirrored, noKeys = "may never have", "has no key"
	for _, source := range []struct {
		name, cause string
		commands    []string
	}{
		{"EMPTY", noKeys, live}, {"EXCEPT", mirrored, live}, {"NARROW", mirrored, live},
		{"empty.json", noKeys, file}, {"prefix.json", "mass-delete", file}, {"except.json", "mass-delete", file}, {"cut.json", "truncated", file},
		{"empty.snap", "delete", snapshot}, {"prefix.snap", "holds only", snapshot}, {"except.snap", mirrored, snapshot}, {"narrow.snap", mirrored, snapshot},
		{"derived.snap", mirrored, slices.Concat(file, backup[:2])}, {"BACKUP", mirrored, backup},
	} {
		for _, line := range source.commands {
			line = strings.ReplaceAll(line, "SOURCE", source.name) + " --yes"
			if !strings.HasPrefix(line, "copy mirror") {
				line += " --allow mismatch"
			}
			if source.name == "except.json" { // Its keys also share a longer prefix.
				line += " --allow-empty"
			}
			r := clitest.Run(t, "", strings.Fields(expand(line))...)
			if left := strings.Fields(clitest.Succeed(t, "kv", "list").Out); r.Status != 1 || !strings.Contains(r.Err, source.cause) || len(left) != 8 {
				t.Errorf("%s leaves %d keys: %+v", line, len(left), r)
				clitest.Succeed(t, "restore", "--from", "full.snap", "--prefix", "m/", "--yes")
			}
		}
	}
	clitest.WantLine(t, "copy send m/ --file cut.json --to here/a/", 1, "truncated")
	clitest.WantLine(t, "copy send m/ --file cut.json --to here/a/ --allow overwrite", 0, "3 sent")
	clitest.WantLine(t, "copy send m/ --file prefix.json --to here/b/", 0, "says nothing about")
	clitest.WantLine(t, "copy mirror typo/ --to here/c/", 0, "has no keys")
	clitest.WantNoWarning(t, "copy send m/ --file prefix.json --to here --mode repair --keys covered --yes", "restore --from except.snap --prefix m/in/ --allow mismatch --yes",
		expand("kv put m/z/own 1 --http-addr EXCEPT"), expand("copy compare except.snap here --prefix m/z/ --repair a-to-b --allow-empty --yes --http-addr EXCEPT"))
	clitest.WantLine(t, "restore --from except.snap --prefix m/ --allow mismatch,mass-delete --yes", 0, "changed 1 key")
	clitest.WantLine(t, "copy send m/ --file empty.json --to here --mode repair --keys covered --allow-empty --yes", 0, "1 deleted")
}

func TestSend_CountsTheDeletesOfASelection(t *testing.T) {
	clitest.StartInDirWithKeys(t, "m/a m/b m/c m/d")
	const replay = "copy send m/ --to here/n/ --mode overwrite --yes --first-rev 2"
	clitest.WantNoWarning(t, "copy send m/ --to here/n/", "kv delete m/d")
	clitest.WantLine(t, replay, 0, "1 deleted")
	clitest.WantNoWarning(t, "kv delete m/c")
	clitest.Run(t, "m/c", strings.Fields("copy send m/ --to here/n/ --mode repair --yes --keys -")...).WantResult(t, 0, "1 deleted")
	clitest.WantNoWarning(t, "copy send m/ --to here/n/ --mode move --yes")
	clitest.WantLine(t, replay, 1, "overwrite")
	clitest.WantLine(t, replay+" --dry-run", 1, "mass-delete")
	clitest.WantNoWarning(t, "kv put m/other 1")
	clitest.Run(t, "m/a\nm/b", strings.Fields("copy send m/ --to here/n/ --mode repair --yes --keys -")...).WantResult(t, 1, "mass-delete")
	clitest.WantLine(t, replay+" --allow mass-delete,overwrite", 0, "2 deleted")
}

func TestKVHistory_MarksAPartialNotFoundInJSON(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "a")
	t.Chdir(t.TempDir())
	clitest.Succeed(t, "snapshot", "save", "s")
	clitest.Succeed(t, "snapshot", "restore", "s", "--yes")
	clitest.WantLine(t, "kv history gone --json", 1, `"Partial":true`)
}
