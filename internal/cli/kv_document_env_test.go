package cli

import "testing"

func TestKVLoad_GuardsKeysThatAnEnvFileHasRenamed(t *testing.T) {
	startStrictWithACLs(t, "app/a", "app/open/b", "app/secret/pw")
	editFile(t, "rules", `key_prefix "" {policy="read"} key_prefix "app/secret/" {policy="deny"} key_prefix "copy/secret/" {policy="deny"}`)
	succeedLines(t, "acl policy put team rules", "kv render app/ -o a.env")
	wantLine(t, "kv load a.env app/", 1, `allow reading "app/secret_pw"`)
	wantLine(t, "kv load a.env copy/", 1, `allow reading "copy/secret_pw"`)
	editFile(t, "open.env", "open_b=1\n")
	succeedLines(t, "kv load open.env app/", "kv load a.env copy/ --allow-wider")
}
