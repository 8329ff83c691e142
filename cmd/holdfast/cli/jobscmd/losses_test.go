package jobscmd

import (
	"io/fs"
	"os"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
)

func TestCopies_LearnTheACLModeWithAnyToken(t *testing.T) {
	clitest.StartBootstrapped(t)
	clitest.Eventually(t, "the mode is recorded", func() bool { return strings.Contains(clitest.Run(t, "", "acl", "mode").Out, "deny") })
	team := clitest.TokenFrom(t, "acl", "token", "create", "--write-prefix=a/").SecretID
	rooted := clitest.TokenFrom(t, "acl", "token", "create", "--write-prefix=a/", "--root=a/").SecretID
	clitest.SucceedLines(t, "kv put a/a/1 1")
	for _, token := range []string{team, rooted} {
		clitest.WantLine(t, "acl mode --token "+token, 0, "deny")
		clitest.WantLine(t, "kv export a/ --token "+token, 0, `"acl_mode":"deny"`)
	}
}

func TestCopies_GuardKeysThatBecomePublic(t *testing.T) {
	clitest.StartBootstrapped(t)
	clitest.Eventually(t, "the mode is recorded", func() bool { return strings.Contains(clitest.Run(t, "", "acl", "mode").Out, "deny") })
	clitest.Run(t, `key_prefix "a/pub/" {policy="read"}`, "acl", "policy", "put", "public", "-")
	team := " --token " + clitest.TokenFrom(t, "acl", "token", "create", "--write-prefix=a/").SecretID
	rooted := " --token " + clitest.TokenFrom(t, "acl", "token", "create", "--write-prefix=a/", "--root=a/").SecretID
	t.Chdir(clitest.DirWith(t, map[string]string{"own.json": `[{"key":"k","flags":0,"value":"MQ=="}]`}))
	clitest.SucceedLines(t, "acl token update anonymous --policy public", "kv put a/s/pub/x 1", "kv put a/pub/y 1")
	clitest.SucceedLines(t, "kv export a/s/ -o f.json")
	for _, line := range []string{
		"kv cp --recurse a/s/ a/pub/s/" + team, "kv cp --recurse a/s/ a/" + team, "kv mv s/pub/x pub/x" + rooted,
		"copy send a/s/ --to here/a/pub/s/", "copy send a/s/ --file f.json --to here/a/pub/s/", "kv import f.json --prefix a/pub/" + team,
	} {
		clitest.WantLine(t, line, 1, "without a token")
	}
	clitest.SucceedLines(t, "kv pull a/s/ dir")
	if origin.At("dir").Revision != 0 {
		clitest.WantLine(t, "kv sync dir a/pub/d/", 1, "without a token")
	}
	clitest.WantNoWarning(t, "kv cp a/pub/y a/pub/z", "kv cp --recurse a/s/ a/t/", "kv import own.json --prefix a/pub/", "kv cp a/s/pub/x a/pub/x --allow expose")
}

func TestCompare_ReportsKeysThatEndWithASessionOnOneSide(t *testing.T) {
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l)
	session := strings.TrimSpace(clitest.SucceedLines(t, "session create --behavior delete --ttl 1h"))
	l.Request("PUT", "/v1/kv/e/k?acquire="+session, "1")
	clitest.SucceedLines(t, "kv put p/k 1", "copy mirror e/ --to here/m/")
	clitest.Eventually(t, "the mirror has the key", func() bool { return clitest.Run(t, "", "kv", "get", "m/k").Status == 0 })
	clitest.WantLine(t, "copy compare here/e/ here/p/", 1, "1 different")
	clitest.WantLine(t, "copy compare here/p/ here/e/", 1, "1 different")
	clitest.WantNoWarning(t, "copy compare here/e/ here/m/", "copy compare here/m/ here/e/", "copy compare here/e/ here/p/ --allow-permanent")
}

func TestKVPull_KeepsSetgid(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t))
	t.Chdir(t.TempDir())
	clitest.SucceedLines(t, "kv put --ttl 1h t/a 1", "kv put --flags 7 t/b 1")
	clitest.WantNoWarning(t, "kv pull t/ dir", "kv render t/")
	for _, name := range []string{"dir", "dir/b"} {
		if err := os.Chmod(name, fs.ModeSetgid|0o740); err != nil {
			t.Fatal(err)
		}
	}
	clitest.SucceedLines(t, "kv put --flags 7 t/b 2", "kv put t/sub/c 1", "kv pull t/ dir")
	for _, name := range []string{"dir/sub", "dir/b"} {
		if info, err := os.Stat(name); err != nil || info.Mode()&fs.ModeSetgid == 0 {
			t.Errorf("%s lacks the setgid bit: %v", name, err)
		}
	}
}

func TestKVLoad_GuardsKeysThatAnEnvFileRenames(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t))
	t.Chdir(t.TempDir())
	clitest.SucceedLines(t, "kv put v/a 1", "kv put v/b 1", "kv put v/db/c 1", "kv render v/ -o v.env")
	if origin.At("v.env").Revision == 0 {
		t.Skip("the file system has no extended attributes")
	}
	clitest.WantLine(t, "kv load --prune --yes v.env v/", 1, "v/db/c")
}

func TestMigrateOnce_ComparesTheCurrentTargetInTheSameCluster(t *testing.T) {
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "a/k")
	source := "consul://" + l.Config.HTTP
	clitest.WantLine(t, "migrate from "+source+" --from-prefix a/ --prefix b/ --once", 0, "")
	clitest.SucceedLines(t, "kv put b/k other")
	clitest.WantLine(t, "copy compare "+source+"/a/ here/b/", 1, "values differ")
}
