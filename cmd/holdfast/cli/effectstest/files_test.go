package effectstest

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/feature/delivery/keyfile"
)

func TestKVPull_GuardsASavedTokenInACopiedDirectory(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "deleted/a", "changed/app.token")
	for _, line := range []string{"kv pull --prune --yes deleted/ ", "kv pull changed/ "} {
		files := map[string]string{"a": "1", "app.token": "d209870b-c380-404b-b4e7-f38723b65051\n"}
		clitest.WantLine(t, line+clitest.DirWith(t, files), 1, "a saved token")
		clitest.WantLine(t, line+clitest.DirWith(t, files)+" --force", 0, "te app.token")
	}
}

func TestOutput_GuardsAFileWithManyMoreKeys(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "a/1")
	t.Chdir(t.TempDir())
	for _, line := range []string{"kv export a/ -o e", "snapshot save s"} {
		clitest.SucceedLines(t, "kv put a/2 1", line+"2", "kv put a/3 1", line, line+"3", "kv delete a/2", "kv delete a/3")
		clitest.WantLine(t, line, 1, "mass-delete")
		clitest.WantNoWarning(t, line+"2", line+"3 --allow mass-delete")
	}
}

func TestOutput_RestrictsPublicFilesAndKeepsFilesOfABackup(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "a/1")
	manifest, _ := json.MarshalIndent(journal.Manifest{}, "", "  ")
	const stem = "70ec2848-e1-t1.3-000000000002-000000000003-20261229T104215.582321634Z-1s-057c73c89f9a287487b1b79c5f66b958-cd9b2a1f79c15326"
	files := map[string]string{"manifest.json": string(manifest), stem + ".base": "\x1f\x8b", stem + ".segment": "x"}
	t.Chdir(clitest.DirWith(t, files))
	for _, line := range []string{"kv export a/ -o ", "snapshot save "} {
		for name := range files {
			clitest.WantLine(t, line+name, 1, "a backup or journal")
		}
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

func TestOutput_ReplacesAnotherKindOfFileOnlyWithForce(t *testing.T) {
	clitest.StartInDirWithKeys(t, "a/1")
	const line = "kv export a/ -o f"
	clitest.SucceedLines(t, line)
	for _, text := range []string{"\x1f\x8b", clitest.Succeed(t, "snapshot", "save", "-").Out} {
		clitest.EditFile(t, "f", text)
		clitest.WantLine(t, line, 1, "another file")
		if !clitest.FileEquals("f", []byte(text)) {
			t.Error("the file is lost")
		}
	}
}
