package effectstest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/feature/delivery/keyfile"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestOutput_KeepsAPreviousFileThatHasOtherData(t *testing.T) {
	long.Skip(t)
	clitest.StartInDirWithKeys(t, "a/1 b/1")
	clitest.SucceedLines(t, "kv export -o foreign.json", "snapshot save foreign.snap")
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "a/1", "a/2", "b/1")
	clitest.SucceedLines(t, "kv put a/1 2", "kv export -o all.json", "snapshot save all.snap", "backup journal keygen backup.key")
	clitest.SucceedLines(t, "kv put a/3 1", "kv put a/4 1", "kv put a/5 1", "kv put a/6 1", "kv export -o large.json", "snapshot save large.snap")
	clitest.SucceedLines(t, "kv delete a/3", "kv delete a/4", "kv delete a/5", "kv delete a/6", "snapshot save newer.snap")
	for _, c := range []struct{ line, previous, reason string }{
		{"kv export -o f", "all.json", ""},
		{"kv export -o f", "large.json", "has 7 keys"},
		{"kv export -o f", "foreign.json", "of cluster"},
		{"kv export -o f", "all.snap", "not a complete export"},
		{"kv export -o f", "backup.key", "not a complete export"},
		{"kv export a/ -o f", "all.json", "has keys outside"},
		{"kv export none/ --allow-empty -o f", "all.json", "has keys outside"},
		{"snapshot save f", "all.snap", ""},
		{"snapshot save f --allow mass-delete", "large.snap", "has 7 keys"},
		{"snapshot save f", "foreign.snap", "of cluster"},
		{"snapshot save f", "backup.key", "not a complete snapshot"},
		{"restore --from all.snap -o f", "newer.snap", "later index"},
		{"restore --from all.snap --prefix a/ -o f", "all.snap", "covers more"},
	} {
		previous := clitest.ContentsOf(c.previous)
		clitest.EditFile(t, "f", string(previous))
		clitest.WantLine(t, c.line, 0, c.reason)
		clitest.WantNoWarning(t, c.line) // The next night keeps no further file.
		kept, _ := filepath.Glob("f.previous-*")
		if len(kept) != min(len(c.reason), 1) || (len(kept) == 1 && !clitest.FileEquals(kept[0], previous)) {
			t.Fatalf("%s over %s has kept %q", c.line, c.previous, kept)
		}
		for _, name := range kept {
			_ = os.Remove(name)
		}
	}
}

func TestOutput_RestrictsAPublicFile(t *testing.T) {
	clitest.StartInDirWithKeys(t, "a/1")
	for _, line := range []string{"kv export a/ -o ", "snapshot save "} {
		clitest.EditFile(t, "public", "old")
		if err := os.Chmod("public", 0o644); err != nil {
			t.Fatal(err)
		}
		clitest.WantNoWarning(t, line+"public")
		if !clitest.FileHasMode("public", 0o600) {
			t.Error(line, "has left the file public")
		}
	}
}

func TestKVExport_RecordsCarryTheACLMode(t *testing.T) {
	clitest.StartBootstrapped(t)
	clitest.Eventually(t, "the mode is recorded", func() bool { return strings.Contains(clitest.Run(t, "", "acl", "mode").Out, "deny") })
	clitest.SucceedLines(t, "kv put a/1 "+strings.Repeat("x", 2*keyfile.HeadSize), "kv put a/2 1")
	exports := []string{clitest.SucceedLines(t, "kv export a/"), clitest.SucceedLines(t, "kv export a/ --format ndjson")}
	clitest.Run(t, exports[0], "kv", "import").WantResult(t, 0, "2 records")
	clitest.StartNodeWithKeys(t, clitest.NewNode(t))
	for _, export := range exports {
		t.Chdir(clitest.DirWith(t, map[string]string{"copy": export}))
		clitest.WantLine(t, "kv import copy", 1, "expose")
		clitest.WantLine(t, "copy send a/ --file copy --to here", 1, "expose")
		clitest.Run(t, export, "kv", "import").WantResult(t, 1, "expose")
		clitest.Run(t, export, "kv", "import", "--allow=expose").WantResult(t, 0, "2 records")
		clitest.SucceedLines(t, "kv delete --recurse --yes a/")
	}
}

func TestKVCopy_GuardsKeysThatLeaveADenyRule(t *testing.T) {
	clitest.StartBootstrapped(t)
	clitest.Run(t, `key_prefix "app/" {policy="read"} key_prefix "app/secret/" {policy="deny"} key_prefix "new/" {policy="read"}`, "acl", "policy", "put", "team", "-")
	writer := clitest.TokenFrom(t, "acl", "token", "create", "--write-prefix=app/").SecretID
	clitest.SucceedLines(t, "kv put app/a 1", "kv put app/secret/x 1")
	for _, line := range []string{"kv cp --recurse app/ new/", "kv mv --recurse app/secret/ app/secrets/"} {
		clitest.WantLine(t, line+" --yes", 1, "expose")
	}
	clitest.WantNoWarning(t, "kv cp app/a new/", "kv cp app/secret/x app/secret/y", "kv cp --recurse app/ closed/",
		"kv cp app/a app/b --token "+writer, "kv mv --recurse app/secret/ app/secrets/ --allow expose")
}

func TestCopies_GuardTheCombinedPoliciesOfAToken(t *testing.T) {
	clitest.StartBootstrapped(t)
	clitest.Run(t, `key_prefix "app/secret/" {policy="deny"}`, "acl", "policy", "put", "hide", "-")
	clitest.Run(t, `key_prefix "new/" {policy="read"}`, "acl", "policy", "put", "show", "-")
	clitest.SucceedLines(t, "kv put app/a 1", "kv put app/secret/x 1", "acl role put reader --policy show")
	clitest.WantNoWarning(t, "kv cp --recurse app/secret/ new/before/")
	accessor := clitest.TokenFrom(t, "acl", "token", "create", "--policy=hide", "--role=reader").AccessorID
	t.Chdir(t.TempDir())
	clitest.SucceedLines(t, "kv export app/ -o f.json")
	for _, line := range []string{
		"kv cp --recurse app/secret/ new/", "copy send app/ --to here/new/", "copy mirror app/ --to here/new/m/",
		"copy send app/ --file f.json --to here/new/", "copy compare here/new/r/ here/app/ --repair b-to-a --yes", "kv import f.json --prefix new/",
	} {
		clitest.WantLine(t, line, 1, accessor)
	}
	clitest.WantNoWarning(t, "copy send app/ --to here/new/ --except app/secret/", "copy send app/ --to here/closed/", "copy send app/ --to here/new/ --allow expose")
}
