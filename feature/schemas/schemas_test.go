package schemas_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestSchemas_RespectTokens(t *testing.T) {
	clitest.StartInDirWithACLs(t)
	clitest.SucceedLines(t, "kv put s/a/k x", "kv put s/b/k x", "schema set s/{site}/ --format int")
	team := " --token " + clitest.TokenFrom(t, "acl", "token", "create", "--write-prefix=s/a/").SecretID
	rooted := " --token " + clitest.TokenFrom(t, "acl", "token", "create", "--write-prefix=s/a/", "--root=s/a/").SecretID
	clitest.WantLine(t, "schema check s/"+team, 1, "1 key checked, 1 invalid")
	clitest.WantLine(t, "schema check /"+rooted, 1, `"k": the value`)
	clitest.WantLine(t, "kv put k y"+rooted, 1, `"k": the value`)
	clitest.WantLine(t, "schema unset s/{site}/"+team, 1, "denied")
	clitest.WantLine(t, "schema set s/a/ --format json --dry-run"+team, 1, "denied")
}

func TestSchemas_StopALargeChangeBeforeItsFirstWrite(t *testing.T) {
	long.Skip(t)
	clitest.StartInDirWithACLs(t)
	var records strings.Builder
	for i := range command.CopyStepKeys + 1 {
		fmt.Fprintf(&records, `{"key":"%d","value":"MQ=="}`+"\n", i)
	}
	clitest.EditFile(t, "f", records.String()+`{"key":"z","value":"eA=="}`)
	files := map[string]string{"z": "x"}
	for i := range 200 {
		files[fmt.Sprint(i)] = "10"
	}
	sync := "kv sync " + clitest.DirWith(t, files) + " c/"
	clitest.SucceedLines(t, "schema set c/ --format int", "kv import f --prefix from/")
	for _, line := range []string{"kv import f --prefix c/", sync, sync + " --dry-run", "kv cp --recurse from/ c/", "kv mv --recurse from/ c/"} {
		clitest.WantLine(t, line, 1, `"c/z": the value is not`)
		clitest.WantLine(t, "schema check c/", 1, "no stored key")
	}
	clitest.WantLine(t, "schema set from/ --format int", 0, "002 keys checked, 1 invalid")
	clitest.SucceedLines(t, "snapshot save s.snap", "kv delete --recurse from/ --yes")
	clitest.WantLine(t, "undo from/ --from s.snap --yes", 1, "kept 1 conflict")
	clitest.WantLine(t, "schema check from/", 0, "001 keys checked")
}

func TestSchemas_LeaveAWayToRecover(t *testing.T) {
	clitest.StartInDirWithACLs(t)
	clitest.SucceedLines(t, "kv put c/k x", "schema set c/ --format int", "snapshot save s.snap", "kv put c/k 1")
	clitest.WantLine(t, "undo c/ --from s.snap --yes", 1, "schema unset")
	clitest.SucceedLines(t, "schema unset c/", "undo c/ --from s.snap --yes", "snapshot restore s.snap --yes")
	clitest.WantLine(t, "kv put c/k y", 1, "schema violation")
	clitest.WantLine(t, "schema check c/", 1, `"c/k"`)
}

func TestSchemas_SkipOnlyInvalidKeysOfARecoveryOrSend(t *testing.T) {
	long.Skip(t)
	for _, line := range []string{"undo c/ --from s.snap", "restore --prefix c/ --from s.snap", "backup journal recover aside", "copy send from/ --to here/c/", "copy send from/ --to here/c/ --mode move"} {
		t.Run(line, func(t *testing.T) {
			clitest.StartInDirWithACLs(t)
			clitest.SucceedLines(t, "kv put c/a x", "kv put c/b 1", "snapshot save s.snap", "kv mv --recurse c/ from/", "schema set c/ --format json")
			clitest.EditFile(t, "aside", `{"revision":90,"op":"put","key":"c/a","value":"eA=="}`+"\n"+`{"revision":91,"op":"put","key":"c/b","value":"MQ=="}`)
			clitest.WantLine(t, line+" --dry-run", 1, "line 1, column 1")
			clitest.WantLine(t, line+" --yes", 1, "line 1, column 1")
			clitest.SucceedLines(t, "kv get c/b", "kv get from/a", "schema check c/")
		})
	}
}

func TestSchemas_WarnOfMirrors(t *testing.T) {
	long.Skip(t)
	clitest.StartInDirWithACLs(t)
	clitest.SucceedLines(t, "kv put from/k x", "schema set c/ --format int")
	clitest.WantLine(t, "copy mirror from/ --to here/c/ --dry-run", 0, "would be created")
	clitest.WantLine(t, "copy mirror from/ --to here/c/", 0, "not validated")
	clitest.WantLine(t, "schema set c/ --format json", 0, "not validated")
}

func TestLoad_ValidatesTheResultingDocument(t *testing.T) {
	clitest.StartInDirWithACLs(t)
	clitest.EditFile(t, "s", `{"description":"`+strings.Repeat("x", 500<<10)+`","type":"object","required":["port"],
		"properties":{"port":{"type":"integer"},"db":{"properties":{"port":{"maximum":9}}}}}`)
	clitest.EditFile(t, "good.yaml", "port: 80")
	clitest.EditFile(t, "bad.yaml", "port: '80'")
	clitest.EditFile(t, "more.yaml", "urls: [http://x?y=1]")
	clitest.EditFile(t, "all.yaml", "b: {port: x}")
	clitest.SucceedLines(t, "schema set s/{site}/ --format yaml --json-schema s")
	clitest.WantLine(t, "kv load good.yaml s/a/", 1, "--format document")
	clitest.SucceedLines(t, "schema set s/{site}/ --format document", "kv load good.yaml s/a/", "kv load more.yaml s/a/", "schema check s/")
	token := func(flags ...string) string {
		return " --token " + clitest.TokenFrom(t, append([]string{"acl", "token", "create"}, flags...)...).SecretID
	}
	clitest.WantLine(t, "kv load bad.yaml s/a/"+token("--write-prefix=s/a/"), 1, `"s/a/" at /port`)
	clitest.WantLine(t, "kv load bad.yaml a/"+token("--write-prefix=s/a/", "--root=s/"), 1, `"a/" at /port`)
	clitest.WantLine(t, "kv load more.yaml s/a/ --prune --yes", 1, "'port'")
	clitest.WantLine(t, "kv load all.yaml s/ --dry-run", 1, `"s/b/" at /port`)
	clitest.WantLine(t, "kv load good.yaml s/a/db/", 1, "/db/port")
	clitest.WantLine(t, "kv load good.yaml s/a/db/"+token("--write-prefix=s/a/db/"), 1, "/db/port")
	clitest.WantLine(t, "kv load bad.yaml s/a/ --dry-run"+token("--read-prefix=s/a/"), 1, `"s/a/" at /port`)
	clitest.WantLine(t, "kv load more.yaml s/a/ --dry-run"+token("--read-prefix=s/a/"), 0, "no changes")
	clitest.SucceedLines(t, "schema unset s/{site}/", "kv load good.yaml s/a/db/", "kv load good.yaml s/b/")
	clitest.WantLine(t, "schema set s/{site}/ --format document --json-schema s", 0, "5 keys checked, 1 invalid")
	clitest.WantLine(t, "schema check s/", 1, "/db/port")
}

func TestSchemaCheck_PutsThousandsOfSmallKeysOnAPage(t *testing.T) {
	n := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, n)
	var records strings.Builder
	for i := range 10_001 {
		fmt.Fprintf(&records, `{"key":"%05d","value":"MQ=="}`+"\n", i)
	}
	n.Request("PUT", "/v1/bulk/c/", records.String())
	if page := n.Request("POST", "/v1/schema-check/c/", `{"Format":"int"}`); !strings.Contains(page, `"c/09999"`) {
		t.Errorf("the first page is %s, want it to end at c/09999", page)
	}
	clitest.WantLine(t, "schema set c/ --format int", 0, "001 keys checked")
}
