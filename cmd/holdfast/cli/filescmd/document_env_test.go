package filescmd

import (
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestKVLoad_GuardsKeysThatAnEnvFileHasRenamed(t *testing.T) {
	clitest.StartStrictWithACLs(t, "app/a", "app/open/b", "app/secret/pw")
	clitest.EditFile(t, "rules", `key_prefix "" {policy="read"} key_prefix "app/secret/" {policy="deny"} key_prefix "copy/secret/" {policy="deny"}`)
	clitest.SucceedLines(t, "acl policy put team rules", "kv render app/ -o a.env")
	clitest.WantLine(t, "kv load a.env app/", 1, "--allow expose")
	clitest.WantLine(t, "kv load a.env copy/", 1, "--allow expose")
	clitest.EditFile(t, "open.env", "open_b=1\n")
	clitest.SucceedLines(t, "kv load open.env app/", "kv load a.env copy/ --allow-wider")
}
