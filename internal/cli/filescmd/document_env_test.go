package filescmd

import (
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/clitest"
)

func TestKVLoad_GuardsKeysThatAnEnvFileHasRenamed(t *testing.T) {
	clitest.StartStrictWithACLs(t, "app/a", "app/open/b", "app/secret/pw")
	clitest.EditFile(t, "rules", `key_prefix "" {policy="read"} key_prefix "app/secret/" {policy="deny"} key_prefix "copy/secret/" {policy="deny"}`)
	clitest.SucceedLines(t, "acl policy put team rules", "kv render app/ -o a.env")
	clitest.WantLine(t, "kv load a.env app/", 1, `allow reading "app/secret_pw"`)
	clitest.WantLine(t, "kv load a.env copy/", 1, `allow reading "copy/secret_pw"`)
	clitest.EditFile(t, "open.env", "open_b=1\n")
	clitest.SucceedLines(t, "kv load open.env app/", "kv load a.env copy/ --allow-wider")
}

func TestKVLoad_GuardsAnEntryThatChangesItsType(t *testing.T) {
	clitest.StartStrictWithACLs(t, "app/x")
	clitest.EditFile(t, "all.yaml", "db: {host: a, password: b}\nhosts: [a, b]\n")
	clitest.SucceedLines(t, "kv load all.yaml app/")
	for _, mistake := range []string{"db:\n  host:c\n", "db:\n  - host: c\n", "hosts:\n  1: c\n"} {
		clitest.EditFile(t, "some.yaml", mistake)
		clitest.WantLine(t, "kv load some.yaml app/", 1, "changes the type")
	}
	clitest.EditFile(t, "other.yaml", "db: {host: c}\nhosts: [c]\n")
	clitest.SucceedLines(t, "kv load other.yaml app/", "kv load some.yaml app/ --force", "kv get app/db/password")
}
