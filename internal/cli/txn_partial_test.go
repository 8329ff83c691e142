package cli

import "testing"

func TestTxn_WarnsOfAFilteredTree(t *testing.T) {
	startStrictWithACLs(t, "team/a", "team/secret/x")
	editFile(t, "rules", `key_prefix "team/" {policy="read"} key_prefix "team/secret/" {policy="deny"}`)
	editFile(t, "txn.json", `[{"KV": {"Verb": "get-tree", "Key": "team/"}}]`)
	succeedLines(t, "acl policy put team rules")
	wantNoWarning(t, "txn txn.json")
	wantLine(t, "txn txn.json --token "+tokenFrom(t, "acl", "token", "create", "--policy=team").SecretID, 0, "omitted")
}
