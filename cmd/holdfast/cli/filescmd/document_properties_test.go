package filescmd

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestKVLoad_ReadsProperties(t *testing.T) {
	clitest.StartInDirWithACLs(t, "app/a", "app/secret/pw")
	want := func(line string, status int, parts ...string) {
		t.Helper()
		clitest.WantParts(t, clitest.Run(t, "", strings.Fields(line)...), status, parts...)
	}
	for _, text := range []string{"k=Grüße #5\n", "\ufeffk=Grüße #5\r\n", "k=Gr\xfc\xdfe #5"} {
		clitest.EditFile(t, "a.properties", text)
		want("kv load a.properties p/", 0, "!warning")
		want("kv get p/k", 0, "Grüße #5")
	}
	clitest.EditFile(t, "windows-1252.properties", "k=5 \x80")
	want("kv load windows-1252.properties p/", 1)

	clitest.EditFile(t, "profiles.properties", "k=common\n#---\nspring.config.activate.on-profile=dev\nk=d\xe9v\n")
	want("kv load profiles.properties s/", 1, "--document")
	want("kv load --document 3 profiles.properties s/", 1)
	want("kv load --document 1 profiles.properties s/", 0, "1 created", "!warning")
	want("kv load --document 2 profiles.properties dev/", 0, "2 created", "!warning")
	want("kv get dev/k", 0, "dév")

	for _, name := range []string{"b.properties", "b.toml"} {
		clitest.EditFile(t, name, "k=v\n")
		want("kv load --format env "+name+" q/", 0, "warning")
		want("kv render --format json q/ -o new-"+name, 0, "warning")
	}
	want("kv render --json q/ -o json.properties", 1, "remove --json")
	want("kv render q/ -o app.toml", 1, "not supported")
	clitest.WantNoWarning(t, "kv put r/db/port 1", "kv render r/ -o r.properties")
	wantFile(t, "r.properties", "db.port=1\n")

	clitest.EditFile(t, "rules", `key_prefix "" {policy="read"} key_prefix "app/secret/" {policy="deny"}`)
	clitest.SucceedLines(t, "acl policy put team rules", "kv render --format properties app/ -o app.properties")
	clitest.WantLine(t, "kv load app.properties app/", 1, "--allow expose") // secret/pw has become secret.pw
}
