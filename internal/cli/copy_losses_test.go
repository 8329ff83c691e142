package cli

import (
	"io/fs"
	"os"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

func TestCopies_LearnTheACLModeWithAnyToken(t *testing.T) {
	startBootstrapped(t)
	eventually(t, "the mode is recorded", func() bool { return strings.Contains(cli(t, "", "acl", "mode").out, "deny") })
	team := tokenFrom(t, "acl", "token", "create", "--write-prefix=a/").SecretID
	rooted := tokenFrom(t, "acl", "token", "create", "--write-prefix=a/", "--root=a/").SecretID
	succeedLines(t, "kv put a/a/1 1")
	t.Setenv(cliutil.StrictVariable, "1")
	for _, token := range []string{team, rooted} {
		wantLine(t, "acl mode --token "+token, 0, "deny")
		wantLine(t, "kv export a/ --token "+token, 0, `"acl_mode":"deny"`)
	}
}

func TestCopies_GuardKeysThatBecomePublic(t *testing.T) {
	startBootstrapped(t)
	eventually(t, "the mode is recorded", func() bool { return strings.Contains(cli(t, "", "acl", "mode").out, "deny") })
	cli(t, `key_prefix "a/pub/" {policy="read"}`, "acl", "policy", "put", "public", "-")
	team := " --token " + tokenFrom(t, "acl", "token", "create", "--write-prefix=a/").SecretID
	rooted := " --token " + tokenFrom(t, "acl", "token", "create", "--write-prefix=a/", "--root=a/").SecretID
	t.Chdir(dirWith(t, map[string]string{"own.json": `[{"key":"k","flags":0,"value":"MQ=="}]`}))
	succeedLines(t, "acl token update anonymous --policy public", "kv put a/s/pub/x 1", "kv put a/pub/y 1")
	t.Setenv(cliutil.StrictVariable, "1")
	succeedLines(t, "kv export a/s/ -o f.json")
	for _, line := range []string{
		"kv cp --recurse a/s/ a/pub/s/" + team, "kv cp --recurse a/s/ a/" + team, "kv mv s/pub/x pub/x" + rooted,
		"send a/s/ --to here/a/pub/s/", "send a/s/ --file f.json --to here/a/pub/s/", "kv import f.json --prefix a/pub/" + team,
	} {
		wantLine(t, line, 1, "without a token")
	}
	if succeedLines(t, "kv pull a/s/ dir"); originAt("dir").Revision != 0 {
		wantLine(t, "kv sync dir a/pub/d/", 1, "without a token")
	}
	wantNoWarning(t, "kv cp a/pub/y a/pub/z", "kv cp --recurse a/s/ a/t/", "kv import own.json --prefix a/pub/", "kv cp a/s/pub/x a/pub/x --allow-wider")
}

func TestCompare_ReportsKeysThatEndWithASessionOnOneSide(t *testing.T) {
	l := newSingleNode(t)
	startNodeWithKeys(t, l)
	session := strings.TrimSpace(succeedLines(t, "session create --behavior delete --ttl 1h"))
	l.request("PUT", "/v1/kv/e/k?acquire="+session, "1")
	succeedLines(t, "kv put p/k 1", "mirror e/ --to here/m/")
	eventually(t, "the mirror has the key", func() bool { return cli(t, "", "kv", "get", "m/k").status == 0 })
	wantLine(t, "compare here/e/ here/p/", 0, "on one side")
	t.Setenv(cliutil.StrictVariable, "1")
	wantLine(t, "compare here/e/ here/p/", 1, "1 different")
	wantLine(t, "compare here/p/ here/e/", 1, "1 different")
	wantLine(t, "compare here/e/ here/m/", 0, "on one side")
	wantLine(t, "compare here/m/ here/e/", 0, "on one side")
	wantNoWarning(t, "compare here/e/ here/p/ --allow-permanent")
}

func TestKVPull_ReportsLostAttributesAndKeepsSetgid(t *testing.T) {
	startNodeWithKeys(t, newSingleNode(t))
	t.Chdir(t.TempDir())
	succeedLines(t, "kv put --ttl 1h t/a 1", "kv put --flags 7 t/b 1")
	wantLine(t, "kv pull t/ dir", 0, "TTLs or flags")
	wantLine(t, "kv render t/", 0, "TTLs or flags")
	for _, name := range []string{"dir", "dir/b"} {
		if err := os.Chmod(name, fs.ModeSetgid|0o740); err != nil {
			t.Fatal(err)
		}
	}
	succeedLines(t, "kv put --flags 7 t/b 2", "kv put t/sub/c 1", "kv pull t/ dir")
	for _, name := range []string{"dir/sub", "dir/b"} {
		if info, err := os.Stat(name); err != nil || info.Mode()&fs.ModeSetgid == 0 {
			t.Errorf("%s lacks the setgid bit: %v", name, err)
		}
	}
}

func TestKVLoad_GuardsKeysThatAnEnvFileRenames(t *testing.T) {
	startNodeWithKeys(t, newSingleNode(t))
	t.Chdir(t.TempDir())
	t.Setenv(cliutil.StrictVariable, "1")
	if succeedLines(t, "kv put v/a 1", "kv put v/b 1", "kv put v/db/c 1", "kv render v/ -o v.env"); originAt("v.env").Revision == 0 {
		t.Skip("the file system has no extended attributes")
	}
	wantLine(t, "kv load --prune --yes v.env v/", 1, "v/db/c")
}

func TestSnapshotSave_ReplacesAnExportOutsideStrictMode(t *testing.T) {
	startNodeWithKeys(t, newSingleNode(t))
	t.Chdir(t.TempDir())
	succeedLines(t, "kv put v/a 1", "kv export v/ -o one", "kv export v/ -o two")
	wantLine(t, "snapshot save one", 0, "a key export")
	t.Setenv(cliutil.StrictVariable, "1")
	wantLine(t, "snapshot save two", 1, "a key export")
}
