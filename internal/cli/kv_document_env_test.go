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

func TestKVLoad_GuardsAnEntryThatChangesItsType(t *testing.T) {
	startStrictWithACLs(t, "app/x")
	editFile(t, "all.yaml", "db: {host: a, password: b}\nhosts: [a, b]\n")
	succeedLines(t, "kv load all.yaml app/")
	for _, mistake := range []string{"db:\n  host:c\n", "db:\n  - host: c\n", "hosts:\n  1: c\n"} {
		editFile(t, "some.yaml", mistake)
		wantLine(t, "kv load some.yaml app/", 1, "changes the type")
	}
	editFile(t, "other.yaml", "db: {host: c}\nhosts: [c]\n")
	succeedLines(t, "kv load other.yaml app/", "kv load some.yaml app/ --force", "kv get app/db/password")
}
