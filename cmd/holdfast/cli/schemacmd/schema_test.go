package schemacmd

import (
	"encoding/binary"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestSet_ReportsViolatorsAndChangesOnlyNamedRules(t *testing.T) {
	clitest.StartInDirWithACLs(t)
	clitest.SucceedLines(t, "kv put c/old {", `kv put c/good {"n":1}`)
	clitest.WantLine(t, "schema set c/ --format xml", 1, "json, yaml")
	clitest.WantLine(t, "schema set c/ --format json --dry-run", 1, `"c/old" at line 1`)
	clitest.WantLine(t, "schema list", 0, "no schemas")
	clitest.WantLine(t, "schema set c/ --format json", 0, "2 keys checked, 1 invalid")
	const schema = "\ufeff{\r\n" + `"properties":{"n":{"maximum":5},"N":{}}}`
	for _, text := range []string{schema, string(clitest.AsUTF16(binary.LittleEndian, schema))} {
		clitest.EditFile(t, "s.json", text)
		clitest.SucceedLines(t, "schema set c/ --json-schema s.json", "schema set c/ --key-pattern [a-z]+")
	}
	clitest.WantLine(t, "schema show c/", 0, `"maximum": 5`)
	clitest.WantLine(t, `kv put c/a {"n":6}`, 1, `"c/a" at /n`)
	clitest.WantLine(t, "kv put c/A 1", 1, "key pattern")
	clitest.WantLine(t, "schema check /", 1, "1 invalid key")
	clitest.SucceedLines(t, "schema set c/ --json-schema none", `kv put c/old {"n":6}`, "schema check c/", "schema unset c/", "kv put c/A {")
	clitest.WantLine(t, "schema unset c/", 1, "No schema")
}

func TestSet_ObjectsToMistakes(t *testing.T) {
	clitest.StartInDirWithACLs(t)
	clitest.SucceedLines(t, "kv put c/a.json 1")
	const set = "schema set c/ --format int --json-schema s"
	for _, tt := range []struct{ line, schema, want string }{
		{set, `{"title":"app","port":1}`, "requires nothing"},
		{set, `{"type":"object"}`, "no integer"},
		{set, `{"enum":["1"]}`, "no integer"},
		{set, `{"allOf":[{"minimum":2,"maximum":1}]}`, "no integer"},
		{set + " --match a* --match *n", `{}`, "takes one value"},
		{"rollout start --bake 1s --bake 2s", "", "takes one value"},
		{"kv pull c/ d --check true --check false", "", "takes one value"},
		{"schema check other/", "", "no stored key"},
	} {
		t.Run(tt.want, func(t *testing.T) {
			clitest.EditFile(t, "s", tt.schema)
			clitest.WantLine(t, tt.line, 1, tt.want)
		})
	}
	clitest.EditFile(t, "s", `{"items":{"requried":["a"]},"anyOf":[{"format":"ip4"}]}`)
	clitest.WantLine(t, set, 0, "/items/requried").WantResult(t, 0, "ip4")
	clitest.EditFile(t, "s", `{"x-a":{"b":1},"markdownDescription":"","enum":[11.0],"properties":{"format":{"default":{"c":1}}}}`)
	clitest.SucceedLines(t, set, set+" --match *.json", set+" --match *.n")
}
