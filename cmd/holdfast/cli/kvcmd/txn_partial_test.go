package kvcmd

import (
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestTxn_WarnsOfAFilteredTree(t *testing.T) {
	clitest.StartInDirWithACLs(t, "team/a", "team/secret/x")
	clitest.EditFile(t, "rules", `key_prefix "team/" {policy="read"} key_prefix "team/secret/" {policy="deny"}`)
	clitest.EditFile(t, "txn.json", `[{"KV": {"Verb": "get-tree", "Key": "team/"}}]`)
	clitest.SucceedLines(t, "acl policy put team rules")
	clitest.WantNoWarning(t, "txn txn.json")
	clitest.WantLine(t, "txn txn.json --token "+clitest.TokenFrom(t, "acl", "token", "create", "--policy=team").SecretID, 0, "omitted")
}
